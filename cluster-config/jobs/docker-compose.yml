# Two scheduled jobs. `clusterctl jobs` lists them, and `clusterctl jobs run backup` starts one now.
name: chores

services:
  # Every night, on the node that holds the volumes.
  backup:
    image: busybox:1.37
    entrypoint: [/bin/sh, -c]
    command: ['tar -cf "/backups/$$CLUSTER_SCHEDULED_TIME.tar" -C /uploads . && echo backup written']
    volumes:
      - uploads:/uploads:ro
      - backups:/backups
    restart: on-failure:2
    x-cluster:
      schedule: "30 3 * * *"
      timezone: Europe/Berlin
      deadline: 1h
      history: 7

  # The labels of swarm-cronjob work without its service.
  prune:
    image: busybox:1.37
    entrypoint: [/bin/sh, -c]
    command: ['find /backups -name "*.tar" -mtime +30 -exec rm {} +']
    volumes:
      - backups:/backups
    deploy:
      replicas: 0
      restart_policy: {condition: none}
      labels:
        - swarm.cronjob.enable=true
        - swarm.cronjob.schedule=0 5 * * SUN
        - swarm.cronjob.skip-running=true

volumes:
  uploads:
  backups:
