secrets:
  cert: {external: true}
services:
  web:
    image: nginx
    x-cluster:
      http:
        - {host: "*.example.com", port: 80, tls: auto}
        - {host: 192.0.2.1, port: 80, tls: auto}
        - {port: 80, tls: auto}
        - {host: a.example.com, port: 80, tls: {auto: true, certificate: cert}}
        - {host: b.example.com, port: 80, tls: {auto: true, hsts: 1y}}
