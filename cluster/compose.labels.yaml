# Triad in place of Traefik on one machine (docs/traefik.md). Without a Traefik to convert, the first start needs names:
#   NAMES='*.example.com' docker compose -f cluster/compose.labels.yaml up --detach
# To add machines, see "Grow from Docker Compose" in docs/cluster.md.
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
    command: [init, --run, --docker, "${NAMES:-}"]
    user: triad
    cap_add: [NET_BIND_SERVICE, SYS_NICE]
    volumes: [config:/etc/triad, data:/var/lib/triad]

  agent: &agent
    <<: *triad
    pull_policy: never
    depends_on: [node]
    # The node's file has the status port.
    entrypoint: [sh, -c, 'until [ -e /etc/triad/triad.json5 ]; do sleep 1; done; exec triad "$$@"', sh]
    command: [docker]
    # The relay watches each container's process, so that it never connects to the next owner of an address.
    pid: host
    # SYS_PTRACE and the AppArmor option show who holds a port. Only labelled containers with a `network_mode` need them.
    cap_add: [DAC_READ_SEARCH, SETUID, SETGID, SYS_PTRACE]
    security_opt: [apparmor=unconfined]
    volumes: [config:/etc/triad:ro, "${DOCKER_SOCKET:-/var/run/docker.sock}:/var/run/docker.sock"]

  # Runs a command while Triad is down: docker compose run --rm -T cli docker --check
  cli:
    <<: *agent
    profiles: [tools]
    restart: "no"
    depends_on: []
    working_dir: /etc/triad
    entrypoint: [triad]
    command: [help]

  # Writes a file of the node, also while Triad is down: docker compose run --rm -T put triad.json5 < triad.json5
  put:
    <<: *triad
    profiles: [tools]
    restart: "no"
    pull_policy: never
    user: triad
    working_dir: /etc/triad
    entrypoint: [sh, -c, 'umask 077 && cat > "$${1:?name the file}.new" && mv "$$1.new" "$$1"', sh]
    volumes: [config:/etc/triad]

volumes:
  config:
  data:
