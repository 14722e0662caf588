# Three SWOOSH nodes on three machines of a Docker Swarm, behind HAProxy. Clients call the service `swoosh` on port 8080,
# or any machine of the swarm on port 8800. For a new cluster, prefer `swoosh init --for swarm`: see docs/deploy.md.
#
# This file needs the images of deploy/container and deploy/haproxy in a registry. On a manager:
#
#   export SWOOSH_IMAGE=registry.example/swoosh:1 SWOOSH_HAPROXY_IMAGE=registry.example/haproxy:1 SWOOSH_NETWORK=chorus_net
#   swoosh init my-cluster --at swoosh-1:8080 --at swoosh-2:8080 --at swoosh-3:8080
#   sed -i '/^\[http\]/a trusted_proxies = ["10.231.0.0/24"]' my-cluster/node-*/swoosh.toml
#
# Give each node a machine, as here for node-1, and then deploy:
#
#   docker node update --label-add swoosh=node-1 a.example
#   docker secret create swoosh-node-1 my-cluster/node-1/age.key
#   tar -C my-cluster --exclude age.key -c genesis.json license.json node-1 |
#     ssh root@a.example 'mkdir -p /var/lib/swoosh && tar -C /var/lib/swoosh -x && chown -R 10001:10001 /var/lib/swoosh'
#   docker stack deploy --with-registry-auth --compose-file deploy/swarm/stack.yaml swoosh
#
# The nodes' own addresses are then a.example:8101, b.example:8102 and c.example:8103. CHORUS also needs helper.yaml,
# whoosh.discover, and access for its agents: see docs/whoosh.md#prepare-for-chorus.
#
# Deploying a changed file restarts all changed nodes at the same time. To upgrade, update one service after the other.

version: "3.9"

x-node: &node
  image: ${SWOOSH_IMAGE:?name the image of the nodes in a registry}
  command: [serve, --config, /app/data/swoosh.toml] # fails if the file is missing, instead of making a new cluster
  environment:
    SWOOSH_IDENTITY: /run/secrets/age.key
  # Swarm publishes a container's name in DNS only after a check has passed, so the check runs often. It must not be
  # /health/ready: a node becomes ready only when the others can find it, and Swarm restarts one that fails its checks.
  healthcheck: &healthcheck
    test: [CMD, curl, -f, http://localhost:8080/health/live]
    interval: 2s
    timeout: 10s
    retries: 30
    start_period: 10m # a node with a long history takes a while to start
  stop_grace_period: 30s # time to hand the leadership over and finish open requests
  read_only: true
  cap_drop: [ALL]

x-deploy: &deploy
  replicas: 1
  endpoint_mode: dnsrr # no virtual IP, which would silently drop connections that are idle for 15 minutes
  update_config: &one-container
    order: stop-first # two containers must never have the same store
  rollback_config: *one-container
  restart_policy: {condition: any, delay: 2s}

x-genesis: &genesis {type: bind, source: /var/lib/swoosh/genesis.json, target: /app/genesis.json, read_only: true}
x-license: &license {type: bind, source: /var/lib/swoosh/license.json, target: /app/license.json, read_only: true}
x-identity: &identity {target: age.key, uid: "10001", gid: "10001", mode: 0400}

services:
  swoosh:
    image: ${SWOOSH_HAPROXY_IMAGE:?name the image of the load balancer in a registry}
    environment:
      SWOOSH_LB_NODE_1: swoosh-1:8080
      SWOOSH_LB_NODE_2: swoosh-2:8080
      SWOOSH_LB_NODE_3: swoosh-3:8080
    networks: [nodes, clients]
    ports:
      - {target: 8080, published: 8800, protocol: tcp, mode: ingress}
    healthcheck: *healthcheck
    stop_grace_period: 30s
    read_only: true
    cap_drop: [ALL]
    deploy:
      replicas: 2
      update_config: {order: start-first}
      restart_policy: {condition: any, delay: 2s}

  # Each node stays on the machine that has its store. Its own port there is for administration and `swoosh chaos`.
  node-1:
    <<: *node
    networks: {nodes: {aliases: [swoosh-1]}, clients: {}}
    ports:
      - {target: 8080, published: 8101, protocol: tcp, mode: host}
    volumes:
      - {type: bind, source: /var/lib/swoosh/node-1, target: /app/data}
      - *genesis
      - *license
    secrets:
      - {<<: *identity, source: swoosh-node-1}
    deploy:
      <<: *deploy
      placement:
        constraints: [node.labels.swoosh == node-1]

  node-2:
    <<: *node
    networks: {nodes: {aliases: [swoosh-2]}, clients: {}}
    ports:
      - {target: 8080, published: 8102, protocol: tcp, mode: host}
    volumes:
      - {type: bind, source: /var/lib/swoosh/node-2, target: /app/data}
      - *genesis
      - *license
    secrets:
      - {<<: *identity, source: swoosh-node-2}
    deploy:
      <<: *deploy
      placement:
        constraints: [node.labels.swoosh == node-2]

  node-3:
    <<: *node
    networks: {nodes: {aliases: [swoosh-3]}, clients: {}}
    ports:
      - {target: 8080, published: 8103, protocol: tcp, mode: host}
    volumes:
      - {type: bind, source: /var/lib/swoosh/node-3, target: /app/data}
      - *genesis
      - *license
    secrets:
      - {<<: *identity, source: swoosh-node-3}
    deploy:
      <<: *deploy
      placement:
        constraints: [node.labels.swoosh == node-3]

networks:
  nodes:
    driver: overlay
    ipam:
      config: [{subnet: 10.231.0.0/24}] # the nodes' http.trusted_proxies
  clients: # the overlay network of the services that call SWOOSH, and of the agents that it calls
    external: true
    name: ${SWOOSH_NETWORK:?name the overlay network of your clients}

secrets: # each node's age.key, which decrypts its other secrets
  swoosh-node-1: {external: true}
  swoosh-node-2: {external: true}
  swoosh-node-3: {external: true}
