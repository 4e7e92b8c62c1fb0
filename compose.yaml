# Three nodes, one VIP, nine demo APIs (1–5 run, 6–9 are started on demand) and a client, on one machine.
#
#   docker compose up --build          (or docker-compose 1.29 or later)
#   TRIAD_BUILD=full docker compose up --build                                optimizes all modules, as for production
#   TRIAD_COMMITS=$(git rev-list --count HEAD) docker compose up --build      sets the version to 0.2.N
#   cluster/kill-leader                the VIP moves to another node; run it twice, and the last node serves alone
#   cluster/instance start 8           API #8 joins; stop 3: API #3 leaves
#   cluster/triad status               runs any triad command on one of the nodes
#
# The status pages are at http://localhost:8084, 8085 and 8086, and each node's copy of cluster/site is at 8087, 8088 and 8089.
# TRIAD_PUBLISH=0.0.0.0 opens these ports to other machines.

x-api: &api
  image: triad:demo
  pull_policy: never
  restart: unless-stopped
  user: triad
  cap_drop: [ALL]
  stop_grace_period: 2s
  depends_on:
    # The keys service builds the image and creates the secrets, so it must finish first.
    keys: { condition: service_completed_successfully }

# A demo API that is started on demand. It uses `scale` instead of a profile, so that `down` removes it too.
x-spare-api: &spare-api
  <<: *api
  scale: 0

x-node: &node
  image: triad:demo
  pull_policy: never
  restart: unless-stopped
  entrypoint: [triad-node]
  command: []
  user: triad
  cap_drop: [ALL]
  # The node needs capabilities to add the VIP, announce it from a packet socket and listen on port 80. SYS_NICE raises
  # the priority of the control thread and the fence (the process that manages the VIP), so that a busy machine doesn't
  # lose the lease.
  cap_add: [NET_ADMIN, NET_RAW, NET_BIND_SERVICE, SYS_NICE]
  # Eight times the default CPU share, since SYS_NICE may have no effect against other cgroups.
  cpu_shares: 8192
  # Limits the logs. By default Docker keeps every line, on the same disk as `data`.
  logging: { driver: local }
  depends_on:
    keys: { condition: service_completed_successfully }
  healthcheck:
    test: [CMD, triad, status]
    interval: 5s
    timeout: 3s
    retries: 3
  # A stopping node takes up to 25s to finish its requests.
  stop_grace_period: 30s

services:
  # Creates the gossip key and the admin token at the first start, in a volume that only these containers mount, and
  # exits. The repository contains no secrets, and `down -v` deletes them.
  keys:
    image: triad:demo
    pull_policy: never
    build:
      context: .
      dockerfile: cluster/Dockerfile
      args: { TRIAD_BUILD: "${TRIAD_BUILD:-quick}", TRIAD_COMMITS: "${TRIAD_COMMITS:-}" }
    network_mode: none
    cap_drop: [ALL]
    # Needed to make the user triad the owner of the volumes.
    cap_add: [CHOWN, DAC_OVERRIDE]
    entrypoint: [sh, -ec]
    command:
      - |
        umask 077
        for file in gossip.key admin.token; do
            [ -s /keys/$$file ] && continue
            triad keygen >/keys/$$file.new
            mv /keys/$$file.new /keys/$$file
            echo "created $$file"
        done
        chown -hR triad: /keys /data
    volumes: ["keys:/keys", "n1:/data/n1", "n2:/data/n2", "n3:/data/n3"]

  n1:
    <<: *node
    environment: { TRIAD_CONFIG: /etc/triad/triad.json5, TRIAD_NODE: n1, TRIAD_WORKERS: "${TRIAD_WORKERS:-}" }
    volumes: ["./cluster:/etc/triad:ro", "keys:/keys:ro", "n1:/var/lib/triad"]
    networks: { lan: { ipv4_address: 10.99.84.11 } }
    ports: ["${TRIAD_PUBLISH:-127.0.0.1}:8084:8084", "${TRIAD_PUBLISH:-127.0.0.1}:8087:8080"]
  n2:
    <<: *node
    environment: { TRIAD_CONFIG: /etc/triad/triad.json5, TRIAD_NODE: n2, TRIAD_WORKERS: "${TRIAD_WORKERS:-}" }
    volumes: ["./cluster:/etc/triad:ro", "keys:/keys:ro", "n2:/var/lib/triad"]
    networks: { lan: { ipv4_address: 10.99.84.12 } }
    ports: ["${TRIAD_PUBLISH:-127.0.0.1}:8085:8084", "${TRIAD_PUBLISH:-127.0.0.1}:8088:8080"]
  n3:
    <<: *node
    environment: { TRIAD_CONFIG: /etc/triad/triad.json5, TRIAD_NODE: n3, TRIAD_WORKERS: "${TRIAD_WORKERS:-}" }
    volumes: ["./cluster:/etc/triad:ro", "keys:/keys:ro", "n3:/var/lib/triad"]
    networks: { lan: { ipv4_address: 10.99.84.13 } }
    ports: ["${TRIAD_PUBLISH:-127.0.0.1}:8086:8084", "${TRIAD_PUBLISH:-127.0.0.1}:8089:8080"]

  # Publishes cluster/site to all nodes, and exits. It fails, and starts again, until a node listens.
  site:
    image: triad:demo
    pull_policy: never
    restart: on-failure
    user: triad
    cap_drop: [ALL]
    logging: { driver: local }
    command: [publish, site, /site, --token-file, /keys/admin.token]
    environment: { TRIAD_URL: "10.99.84.11,10.99.84.12,10.99.84.13" }
    volumes: ["./cluster/site:/site:ro", "keys:/keys:ro"]
    depends_on: [n1, n2, n3]
    networks: [lan]

  # Sends 20 requests a second to the VIP, and prints once a second which servers responded.
  client:
    image: triad:demo
    pull_policy: never
    restart: unless-stopped
    user: triad
    cap_drop: [ALL]
    logging: { driver: local }
    command: [load, "http://10.99.84.100/", --rate, "20", --timeout, 10s]
    depends_on: [n1, n2, n3]
    networks: { lan: { ipv4_address: 10.99.84.30 } }

  api_1: { <<: *api, command: [api, --id, "1"], networks: [lan] }
  api_2: { <<: *api, command: [api, --id, "2"], networks: [lan] }
  api_3: { <<: *api, command: [api, --id, "3"], networks: [lan] }
  api_4: { <<: *api, command: [api, --id, "4"], networks: [lan] }
  api_5: { <<: *api, command: [api, --id, "5"], networks: [lan] }
  api_6: { <<: *spare-api, command: [api, --id, "6"], networks: { lan: { ipv4_address: 10.99.84.26 } } }
  api_7: { <<: *spare-api, command: [api, --id, "7"], networks: { lan: { ipv4_address: 10.99.84.27 } } }
  api_8: { <<: *spare-api, command: [api, --id, "8"], networks: { lan: { ipv4_address: 10.99.84.28 } } }
  api_9: { <<: *spare-api, command: [api, --id, "9"], networks: { lan: { ipv4_address: 10.99.84.29 } } }

networks:
  # The upper half is for containers that have no fixed address. The VIP 10.99.84.100 lies in the lower one.
  lan:
    ipam:
      config:
        - subnet: 10.99.84.0/24
          ip_range: 10.99.84.128/25

volumes:
  keys:
  n1:
  n2:
  n3:
