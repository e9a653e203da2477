# Three nodes on one Docker host, with TLS and generated keys. Tasks run in sibling containers.
# See README.md.

x-common: &common
  image: ${NODE_IMAGE:-bessemer:0.7.0}
  # No registry has this image; a pull by its short name would fetch somebody else's.
  pull_policy: never
  user: "0:0"
  read_only: true
  security_opt: [no-new-privileges]

x-node: &node
  <<: *common
  command: [node, --config, /etc/bessemer/bessemer.toml]
  # The engine reports the host's process ids, by which a node supervises its tasks.
  pid: host
  # With cgroup v2, a node needs this to see that a task hit its memory limit.
  cgroup: host
  cap_drop: [ALL]
  # To own, clean up and stop what tasks of another user leave.
  cap_add: [CHOWN, DAC_OVERRIDE, FOWNER, KILL]
  restart: unless-stopped
  # The drain of running tasks, their time to save their work, and the node's own stop.
  stop_grace_period: 120s
  ulimits:
    core: 0
  logging:
    driver: local
  depends_on:
    init:
      condition: service_completed_successfully
  healthcheck:
    test: [CMD, wget, -q, -Y, "off", -O, /dev/null, "http://127.0.0.1:9080/readyz"]
    interval: 3s
    timeout: 3s
    retries: 5
    start_period: 2m

x-environment: &environment
  # Each task gets a relay from its own loopback to its node.
  BESSEMER_TASK_API_URL: https://localhost:8080
  # Shell scripts use BusyBox in Bessemer's image. The others are pulled on first use.
  BESSEMER_CONTAINER_IMAGES: "=debian:stable-slim,sh=${NODE_IMAGE:-bessemer:0.7.0},\
    bash=debian:stable-slim,python=python:3-slim,node=node:lts-slim,ruby=ruby:slim,\
    binary=debian:stable-slim,go=debian:stable-slim,php=php:cli,perl=perl:slim,\
    java=eclipse-temurin:21-jre"

services:
  # Writes the certificates, keys and configurations, once.
  init:
    <<: *common
    network_mode: none
    entrypoint: [/bin/sh, -ec]
    command:
      - |
        test -e /state/cluster/inventory.toml ||
          bessemer cluster init node1 node2 node3 --containers --out /state/cluster >/dev/null
    volumes:
      - ${CLUSTER_DIR:-/var/lib/bessemer-compose}:/state

  node1:
    <<: *node
    ports: ["${NODE1_LISTEN:-127.0.0.1:8081}:8080"]
    environment:
      <<: *environment
      BESSEMER_DATA_DIR: ${CLUSTER_DIR:-/var/lib/bessemer-compose}/node-1
    volumes:
      # The engine mounts the files of tasks by their path on the host, so both sides must be equal.
      - ${CLUSTER_DIR:-/var/lib/bessemer-compose}/node-1:${CLUSTER_DIR:-/var/lib/bessemer-compose}/node-1
      - ${CLUSTER_DIR:-/var/lib/bessemer-compose}/cluster/node-1:/etc/bessemer:ro
      - &engine /var/run/docker.sock:/var/run/docker.sock
      - &cgroups /sys/fs/cgroup:/sys/fs/cgroup:ro

  node2:
    <<: *node
    ports: ["${NODE2_LISTEN:-127.0.0.1:8082}:8080"]
    environment:
      <<: *environment
      BESSEMER_DATA_DIR: ${CLUSTER_DIR:-/var/lib/bessemer-compose}/node-2
    volumes:
      - ${CLUSTER_DIR:-/var/lib/bessemer-compose}/node-2:${CLUSTER_DIR:-/var/lib/bessemer-compose}/node-2
      - ${CLUSTER_DIR:-/var/lib/bessemer-compose}/cluster/node-2:/etc/bessemer:ro
      - *engine
      - *cgroups

  node3:
    <<: *node
    ports: ["${NODE3_LISTEN:-127.0.0.1:8083}:8080"]
    environment:
      <<: *environment
      BESSEMER_DATA_DIR: ${CLUSTER_DIR:-/var/lib/bessemer-compose}/node-3
    volumes:
      - ${CLUSTER_DIR:-/var/lib/bessemer-compose}/node-3:${CLUSTER_DIR:-/var/lib/bessemer-compose}/node-3
      - ${CLUSTER_DIR:-/var/lib/bessemer-compose}/cluster/node-3:/etc/bessemer:ro
      - *engine
      - *cgroups

  # The client, with the admin token: docker compose run --rm cli cluster status
  cli:
    <<: *common
    profiles: [cli]
    entrypoint:
      - /bin/sh
      - -ec
      - BESSEMER_TOKEN=$$(head -n 1 /cluster/admin.token) exec bessemer "$$@"
      - bessemer
    command: [cluster, status]
    environment:
      BESSEMER_URL: https://node1:8080,https://node2:8080,https://node3:8080
      BESSEMER_CA_FILE: /cluster/ca.pem
    working_dir: /work
    tmpfs: [/tmp]
    volumes:
      - ${CLUSTER_DIR:-/var/lib/bessemer-compose}/cluster:/cluster:ro
      - .:/work
