services:
  a: {image: a, x-cluster: {schedule: "61 * * * *"}}
  b: {image: a, x-cluster: {schedule: "0 0 30 2 *"}}
  c: {image: a, x-cluster: {schedule: "@daily", timezone: Berlin}}
  d: {image: a, x-cluster: {schedule: "@daily", overlap: forbid, history: 0}}
  e: {image: a, ports: ["80:80"], pid: "service:f", x-cluster: {schedule: "@daily"}}
  f: {image: a, depends_on: [d]}
  g: {image: a, labels: [swarm.cronjob.enable=true]}
  h: {image: a, labels: [swarm.cronjob.enable=maybe]}
