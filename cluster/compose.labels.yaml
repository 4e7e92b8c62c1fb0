# Triad in place of Traefik on one machine (docs/traefik.md):
#   NAMES='*.example.com' docker compose -f cluster/compose.labels.yaml up --detach
name: triad-labels

x-triad: &triad
  image: triad:local
  restart: always
  network_mode: host
  cap_drop: [ALL]
  logging: { driver: local }

services:
  node:
    <<: *triad
    build: { context: .., dockerfile: cluster/Dockerfile }
    container_name: triad
    command: [init, --run, --docker, "${NAMES:?set it to the host names that labels may claim}"]
    user: triad
    cap_add: [NET_BIND_SERVICE, SYS_NICE]
    volumes: [config:/etc/triad, data:/var/lib/triad]

  agent:
    <<: *triad
    pull_policy: never
    depends_on: [node]
    command: [docker]
    # The relay watches each container's process, so that it never connects to the next owner of an address.
    pid: host
    # SYS_PTRACE and the AppArmor option show who holds a port. Only labelled containers with a `network_mode` need them.
    cap_add: [DAC_READ_SEARCH, SETUID, SETGID, SYS_PTRACE]
    security_opt: [apparmor=unconfined]
    volumes: [config:/etc/triad:ro, "${DOCKER_SOCKET:-/var/run/docker.sock}:/var/run/docker.sock"]

volumes:
  config:
  data:
