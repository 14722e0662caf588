# Three SWOOSH nodes behind HAProxy, on one machine. Clients call the service `swoosh`, as they do with the single
# container of v1.0.0, so they need no change. To start, type this in the directory of this file:
#
#   swoosh init cluster --at swoosh-1:8080 --at swoosh-2:8080 --at swoosh-3:8080    # only the first time
#   sudo chown -R 10001:10001 cluster/node-*                                        # the user in the containers
#   docker compose up -d --build
#
# Then move cluster/offline.key and cluster/ca.key to a safe place off this machine.
# For a new cluster, prefer `swoosh init --for compose`: see docs/deploy.md.

name: swoosh

x-node: &node
  image: ${SWOOSH_IMAGE:-swoosh:latest}
  build:
    context: ../..
    dockerfile: deploy/container/Containerfile
  command: [serve, --config, /app/data/swoosh.toml] # fails if the file is missing, instead of making a new cluster
  environment:
    SWOOSH_LISTEN_ADDR: :8080
    SWOOSH_WAL_DIR: /app/data # must be where `swoosh init` has put the store
    SWOOSH_SNAPSHOT_DIR: /app/data/snapshots
  healthcheck: &healthcheck
    test: [CMD, curl, -f, http://localhost:8080/health]
    interval: 30s
    timeout: 10s
    retries: 3
    start_period: 40s
  restart: unless-stopped
  stop_grace_period: 30s # time to hand the leadership over and finish open requests
  read_only: true
  cap_drop: [ALL]
  security_opt: [no-new-privileges:true]

x-genesis: &genesis
  type: bind
  source: ./cluster/genesis.json
  target: /app/genesis.json
  read_only: true
  bind: &must-exist
    create_host_path: false

x-license: &license
  type: bind
  source: ./cluster/license.json
  target: /app/license.json
  read_only: true
  bind: *must-exist

services:
  swoosh:
    image: ${SWOOSH_HAPROXY_IMAGE:-swoosh-haproxy:latest}
    build:
      context: ../..
      dockerfile: deploy/haproxy/Containerfile
    ports:
      - target: 8080
        published: 8800
        protocol: tcp
        mode: ingress
    environment:
      SWOOSH_LB_NODE_1: swoosh-1:8080
      SWOOSH_LB_NODE_2: swoosh-2:8080
      SWOOSH_LB_NODE_3: swoosh-3:8080
    healthcheck: *healthcheck
    depends_on: [swoosh-1, swoosh-2, swoosh-3]
    restart: unless-stopped
    stop_grace_period: 30s
    read_only: true
    cap_drop: [ALL]
    security_opt: [no-new-privileges:true]

  swoosh-1:
    <<: *node
    volumes:
      - {type: bind, source: ./cluster/node-1, target: /app/data, bind: *must-exist}
      - *genesis
      - *license

  swoosh-2:
    <<: *node
    volumes:
      - {type: bind, source: ./cluster/node-2, target: /app/data, bind: *must-exist}
      - *genesis
      - *license

  swoosh-3:
    <<: *node
    volumes:
      - {type: bind, source: ./cluster/node-3, target: /app/data, bind: *must-exist}
      - *genesis
      - *license

  # Gives councils their content and tasks. `docker compose --profile helper up` starts it too, once ./helper belongs
  # to user 10001 and has helper.pem, a key with the role proposer:*.
  helper:
    profiles: [helper]
    image: ${SWOOSH_IMAGE:-swoosh:latest}
    command: [helper, --key, /app/data/helper.pem]
    environment:
      SWOOSH_ENDPOINTS: http://swoosh:8080
      SWOOSH_HELPER_STARTED_BY: compose # selects the command that is shown with its problems
      HOME: /app/data # for git's credentials, and the clones
      TMPDIR: /app/data
    volumes:
      - {type: bind, source: ./helper, target: /app/data, bind: *must-exist}
    healthcheck: {disable: true} # the image's check is for a node
    depends_on: [swoosh]
    init: true
    restart: unless-stopped
    read_only: true
    cap_drop: [ALL]
    security_opt: [no-new-privileges:true]

  # An example of a client, which `docker compose --profile chorus up` starts too. It also needs the helper, and the nodes
  # neither call nor admit it until you set whoosh.discover and give it access: see docs/whoosh.md#prepare-for-chorus.
  chorus:
    profiles: [chorus]
    image: ${CHORUS_IMAGE:-anthonyrawlins/chorus:0.5.48}
    environment:
      - WHOOSH_API_BASE_URL=${SWOOSH_API_BASE_URL:-http://swoosh:8080}
      - WHOOSH_API_ENABLED=true
    depends_on: [swoosh]
