# A trial consortium of four members. All keys are in one volume, so do not use this in production.
# deploy/README.md has the commands.

x-node: &node
  image: localhost/quorate
  restart: on-failure
  stop_grace_period: 1m
  read_only: true
  cap_drop: [ALL]
  volumes: ["data:/data"]

# A node is healthy while it can write. Compose only shows that: it neither restarts a node for it nor closes its port.
x-probe: &probe {interval: 10s, timeout: 10s, start_period: 1m}

services:
  # The command line, for "docker compose run".
  quorate:
    image: localhost/quorate
    build: {context: ../.., dockerfile: deploy/container/Containerfile}
    profiles: [tools]
    environment:
      QUORATE_NODE: http://ca-a:8440,http://ca-b:8440,http://ca-c:8440,http://ca-d:8440
      QUORATE_POLICY: /data/q/policy
    volumes: ["data:/data", "./genesis.json:/genesis.json:ro"]
  ca-a:
    <<: *node
    command: [serve, --config, q/members/ca-a/quorate.json]
    healthcheck: {<<: *probe, test: [CMD, /usr/bin/quorate, serve, --probe, --config, q/members/ca-a/quorate.json]}
    ports: ["127.0.0.1:8440:8440"]
  ca-b:
    <<: *node
    command: [serve, --config, q/members/ca-b/quorate.json]
    healthcheck: {<<: *probe, test: [CMD, /usr/bin/quorate, serve, --probe, --config, q/members/ca-b/quorate.json]}
    ports: ["127.0.0.1:8441:8440"]
  ca-c:
    <<: *node
    command: [serve, --config, q/members/ca-c/quorate.json]
    healthcheck: {<<: *probe, test: [CMD, /usr/bin/quorate, serve, --probe, --config, q/members/ca-c/quorate.json]}
    ports: ["127.0.0.1:8442:8440"]
  ca-d:
    <<: *node
    command: [serve, --config, q/members/ca-d/quorate.json]
    healthcheck: {<<: *probe, test: [CMD, /usr/bin/quorate, serve, --probe, --config, q/members/ca-d/quorate.json]}
    ports: ["127.0.0.1:8443:8440"]

volumes:
  data: {}
