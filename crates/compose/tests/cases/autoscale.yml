services:
  web:
    image: web
    mem_limit: 256m
    x-cluster:
      http: {host: shop.example.com, port: 80}
      scale: {min: 2, max: 10, cpu: 60 %, memory: 80%, requests: 50/s, down_after: 90s}
