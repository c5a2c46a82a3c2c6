# card: yes
secrets:
  cert: {external: true}
  key: {external: true}
services:
  web:
    image: nginx
    x-cluster:
      http:
        - {host: shop.example.com, port: 80, tls: auto}
        - {host: both.example.com, port: 80, tls: {auto: true, redirect: false, hsts: true}}
        - {host: own.example.com, port: 80, tls: {certificate: cert, key: key, hsts: 0}}
  one-router:
    image: nginx
    expose: [80]
    labels:
      traefik.http.routers.one.rule: Host(`one.example.com`)
      traefik.http.routers.one.tls.certResolver: letsencrypt
  two-routers:
    image: nginx
    expose: [80]
    labels:
      traefik.http.routers.plain.rule: Host(`two.example.com`)
      traefik.http.routers.secure.rule: Host(`two.example.com`)
      traefik.http.routers.secure.tls.certresolver: letsencrypt
  no-certificate:
    image: nginx
    expose: [80]
    labels:
      traefik.http.routers.wild.rule: Host(`*.example.com`)
      traefik.http.routers.wild.tls.certresolver: dns
      traefik.http.routers.any.rule: PathPrefix(`/any`)
      traefik.http.routers.any.tls.certresolver: letsencrypt
