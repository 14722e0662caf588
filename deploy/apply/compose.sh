# What apply.sh needs to know about Docker Compose.
uninstall="docker compose -p $name down"
revision_kind=volume
project=label=com.docker.compose.project=$name

list_services() { docker ps --all --filter "$project" --filter label=swoosh.digest --format '{{.Label "com.docker.compose.service"}}'; }
find_container() { docker ps --all --quiet --filter "$project" --filter "label=com.docker.compose.service=$1"; }
deploy() { COMPOSE_IGNORE_ORPHANS=1 docker compose -p "$name" -f generated/compose.yaml up --detach --force-recreate "$1"; }
identify_run() { docker inspect --format '{{.State.StartedAt}}' "$(find_container "$1")"; }
explain_failure() { docker compose -p "$name" logs --tail 20 "$1" || true; }
remove_service() { docker rm "$(docker stop "$(find_container "$1")")" > /dev/null; }
run_python() { docker run --rm --no-healthcheck --network "${name}_default" --entrypoint python3 "$image" "$@"; }
create_disk() { docker volume inspect "$1" > /dev/null 2>&1 || docker volume create "$1" > /dev/null; }

# Prints the state and digest of the service's container. As under Swarm, only a healthy one is "running";
# others are "starting-running" or "unhealthy-running".
list_containers() {
    ids=$(find_container "$1") || return
    [ -z "$ids" ] || docker inspect --format '{{with index .State "Health"}}{{.Status}}-{{end}}{{.State.Status}} {{index .Config.Labels "swoosh.digest"}}' $ids |
        sed 's/^healthy-//'
}

# VOLUME COMMAND. The volume takes its owner from /app/data in the image.
fill_volume() {
    [ -z "$(docker ps --quiet --filter "volume=$1" --filter "$project")" ] || return 0
    docker volume create --label "swoosh.files-of=$name" "$1" > /dev/null
    sh -c "$2" | docker run --rm --interactive --no-healthcheck --network none --volume "$1:/app/data" --entrypoint sh \
        "$image" -c 'umask 077 && tar -xmf -'
}

record_revision() {
    docker volume create --label "swoosh.revision-of=$name" --label "swoosh.cluster=$cluster_id" \
        --label "swoosh.revision=$revision" "${name}_revision-$revision" > /dev/null
    for volume in $(docker volume ls --quiet --filter "label=swoosh.revision-of=$name"); do
        [ "$volume" = "${name}_revision-$revision" ] || docker volume rm "$volume" > /dev/null
    done
}

remove_unused_files() {
    unused=$(docker volume ls --quiet --filter "label=swoosh.files-of=$name" --filter dangling=true)
    [ -z "$unused" ] || docker volume rm $unused > /dev/null
}
