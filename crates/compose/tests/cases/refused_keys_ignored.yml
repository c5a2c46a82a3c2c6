# ignore: volumes_from models provider post_start
version: "3.8"
services:
  a:
    image: nginx
    cap_drop: []
    privileged: false
    volumes_from: [b]
    models: [llm]
    provider: {type: cloud}
    post_start: [{command: x}]
    container_name: a
    x-mine: {anything: goes}
    deploy: {endpoint_mode: vip, update_config: {parallelism: 2}, rollback_config: {order: stop-first}}
  b: {image: b}
