# A site with a certificate that the cluster obtains and renews (docs/certificates.md).
#
#   clusterctl certs account --email ops@example.com
#   DOMAIN=shop.example.com clusterctl deploy -f cluster-config/https/docker-compose.yml
name: https
services:
  web:
    image: ${IMAGE:-nginx:1.29}
    stop_grace_period: 1s
    deploy:
      replicas: 2
    x-cluster:
      http:
        - host: ${DOMAIN:-shop.example.com}
          port: 80
          tls: auto
        - host: www.${DOMAIN:-shop.example.com}
          port: 80
          tls: {auto: true, hsts: true}
