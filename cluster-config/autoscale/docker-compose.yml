# Two services whose number of replicas follows their load. Docker Compose ignores `x-cluster`.
name: autoscale
services:
  web:
    image: ${IMAGE:-e2e/web:1}
    x-cluster:
      http: {host: web.example, port: 80}
      scale: {min: 1, max: 4, requests: 20/s, down_after: "${DOWN_AFTER:-5m}"}
  api:
    image: ${IMAGE:-e2e/web:1}
    cpus: 0.2
    x-cluster:
      http: {host: api.example, port: 80}
      scale: {min: 1, max: 2, cpu: 30%, down_after: "${DOWN_AFTER:-5m}"}
