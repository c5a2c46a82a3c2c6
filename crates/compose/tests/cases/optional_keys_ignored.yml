# ignore: selinux use_api_socket security_opt ssh
services:
  web:
    build: {ssh: [default]}
    use_api_socket: true
    security_opt: [no-new-privileges, "seccomp=profile.json"]
    volumes: ["/srv/site:/site:ro,z"]
