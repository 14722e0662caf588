# The helper, which gives councils their content and tasks, as a second stack beside stack.yaml.
# Put helper.pem, a key with the role proposer:*, and any .gitconfig and .git-credentials into a folder `helper`. Then:
#
#   docker node update --label-add swoosh-helper=true a.example
#   tar -c helper | ssh root@a.example 'tar -C /var/lib/swoosh -x && chown -R 10001:10001 /var/lib/swoosh/helper'
#   docker stack deploy --with-registry-auth --compose-file deploy/swarm/helper.yaml swoosh-helper

version: "3.9"

services:
  helper:
    image: ${SWOOSH_IMAGE:?name the image of the nodes in a registry}
    command: [helper, --key, /app/data/helper.pem]
    environment:
      SWOOSH_ENDPOINTS: http://swoosh:8080
      SWOOSH_HELPER_STARTED_BY: swarm # selects the command that is shown with its problems
      HOME: /app/data # for git's credentials, and the clones
      TMPDIR: /app/data
    networks: [clients]
    volumes:
      - {type: bind, source: /var/lib/swoosh/helper, target: /app/data}
    healthcheck: {disable: true} # the image's check is for a node
    init: true
    read_only: true
    cap_drop: [ALL]
    deploy:
      restart_policy: {condition: any, delay: 5s}
      placement:
        constraints: [node.labels.swoosh-helper == true]

networks:
  clients:
    external: true
    name: ${SWOOSH_NETWORK:?name the overlay network of your clients}
