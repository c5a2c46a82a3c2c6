services:
  plain:
    image: a
    x-cluster: {schedule: "30 3 * * *"}
  every-option:
    image: a
    deploy: {replicas: 2}
    x-cluster: {schedule: "@every 90m", timezone: Europe/Berlin, overlap: allow, deadline: 10m, missed: skip, history: 7, on-unknown: rerun}
  labelled:
    image: a
    deploy:
      replicas: 0
      labels: [swarm.cronjob.enable=true, "swarm.cronjob.schedule=CRON_TZ=Europe/Paris 0 */5 * * * *", swarm.cronjob.replicas=3]
  on-every-node:
    image: a
    labels: {swarm.cronjob.enable: "true", swarm.cronjob.schedule: "@daily", swarm.cronjob.skip-running: "true"}
    deploy: {mode: global}
    x-cluster: {timezone: Asia/Tokyo}
  disabled:
    image: a
    deploy:
      labels: [swarm.cronjob.enable=false, "swarm.cronjob.schedule=@daily"]
    x-cluster: {history: 2}
  suspended:
    image: a
    deploy: {replicas: 0}
    x-cluster: {schedule: "@hourly"}
