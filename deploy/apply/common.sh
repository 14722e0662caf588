# What the scripts beside this file share. They run in the cluster's directory.
set -euf
directory=. settings=docker.yaml seconds=${WAIT_SECONDS:-300}
. generated/cluster.sh
. generated/place.sh
. generated/platform.sh

look_up() { for pair in $2; do [ "${pair%%=*}" != "$1" ] || echo "${pair#*=}"; done; }
has_revision() { [ -n "$(docker "$revision_kind" ls --quiet --filter "label=swoosh.revision-of=$name")" ]; }

# `docker context use` in another terminal must not redirect the rest of this run.
if [ -z "${DOCKER_HOST:-}" ]; then
    DOCKER_CONTEXT=$(docker context inspect --format '{{.Name}}')
    export DOCKER_CONTEXT
fi
