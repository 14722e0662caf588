# What apply.sh needs to know about Docker Swarm. All of it goes through a manager's Docker, and needs no other access.
uninstall="docker stack rm $name"
revision_kind=config
stack=com.docker.stack.namespace=$name

deploy() {
    detach=$(docker stack deploy --help | grep -o -e --detach || true) # older clients lack the option, and always detach
    docker stack deploy $detach --with-registry-auth --compose-file "generated/stack/$1.yaml" "$name" > /dev/null
}

identify_run() { docker service ps --quiet --filter desired-state=running "${name}_$1"; }
remove_service() { docker service rm "${name}_$1" > /dev/null; }

list_services() {
    found=$(docker service ls --filter "label=$stack" --filter "label=${1:-swoosh.kind}" --format '{{.Name}}') || return
    echo "$found" | sed "s/^${name}_//"
}

explain_failure() {
    docker service ps --no-trunc --format '{{.Node}} {{.CurrentState}} {{.Error}}' "${name}_$1" || true
    echo "Its log: docker service logs ${name}_$1"
    echo "If its machine is lost, name another under \`machines\` in docker.yaml, or go on without it: ALLOW_OUTAGE=1"
}

# Prints the state and digest of each of the service's containers.
list_containers() {
    found=$(list_services "$stack") || return
    echo "$found" | grep -qxF "$1" || return 0
    ids=$(docker service ps --quiet --filter desired-state=running --filter desired-state=ready "${name}_$1") || return
    [ -z "$ids" ] || docker inspect --type task --format '{{.Status.State}} {{index .Spec.ContainerSpec.Labels "swoosh.digest"}}' $ids
}

# Runs a short-lived service, since no other container can join the nodes' network.
run_python() (
    job=$(docker service create --detach --quiet --with-registry-auth --no-resolve-image --no-healthcheck \
        --name "${name}_probe-$(date +%s)-$$" --label "$stack" --label swoosh.kind=probe --restart-condition none \
        --network "${name}_nodes" --endpoint-mode dnsrr --entrypoint python3 "$image" "$@") || exit 1
    trap 'docker service rm "$job" > /dev/null' EXIT
    trap 'exit 1' INT TERM
    deadline=$(($(date +%s) + seconds + 300)) # it may have to pull the image
    while [ "$(date +%s)" -lt "$deadline" ] && sleep 1; do
        status=$(docker service ps --no-trunc --format '{{.CurrentState}} {{.Error}}' "$job") || exit 1
        case $status in
            Complete*) exit 0 ;;
            Rejected*) break ;;
            Failed*)
                docker service logs --raw "$job"
                code=$(docker inspect --type task --format '{{.Status.ContainerStatus.ExitCode}}' "$(docker service ps --quiet "$job")")
                [ "$code" -gt 1 ] && exit "$code" || break ;;
        esac
    done
    echo "$status" >&2
    exit 1
)

# Callers would lose the cluster if it left their network unasked, as after `swoosh convert`.
require_no_other_network() {
    for id in $(docker service inspect --format '{{range .Spec.TaskTemplate.Networks}}{{.Target}} {{end}}' "${name}_swoosh" 2> /dev/null); do
        network=$(docker network inspect --format '{{.Name}}' "$id")
        case $network in
            "${name}_nodes" | "${name}_clients") ;;
            *) fail "The cluster is on the network $network. Write this in docker.yaml, and apply again: network: $network" ;;
        esac
    done
}

require_machine() { # MACHINE SERVICE
    docker node ls --format '{{.Hostname}}' | grep -qixF "$1" ||
        fail "The swarm has no machine $1. Name one from \`docker node ls\` in docker.yaml: machines: {$2: NAME}"
}

# LABEL SERVICE TAKEN. Unless a machine has the label, gives it to one that has no node.
label_machine() {
    labelled=$(docker node ls --quiet --filter "node.label=$1")
    [ -z "$labelled" ] || return 0
    usable=$(docker node ls --format '{{.Hostname}} {{.Status}} {{.Availability}}' | sed -n 's/ Ready Active$//p')
    taken=$(docker node ls --filter node.label=swoosh --format '{{.Hostname}}')
    machine=$(echo "$usable" | grep -ivxF "$(printf '%s\n' / $3 $taken)" | head -n 1)
    if [ -z "$machine" ]; then
        [ "$2" = backup ] || fail "No machine is free for $2. Add one to the swarm, or share one in docker.yaml: machines: {$2: NAME}"
        machine=$(echo "$usable" | tail -n 1)
        echo "Warning: the backups share $machine with a node. Give them another machine or disk in docker.yaml." >&2
    fi
    echo "Placing $2 on $machine"
    docker node update --label-add "$1" "$machine" > /dev/null
}

create_file() { # secret|config NAME COMMAND
    : "${existing=$(docker secret ls --format '{{.Name}}' && docker config ls --format '{{.Name}}')}"
    echo "$existing" | grep -qxF "$2" ||
        sh -c "$3" | docker "$1" create --label "$stack" --label "swoosh.files-of=$name" "$2" - > /dev/null ||
        fail "Swarm has refused the output of \`$3\`. It takes no file that is empty, or larger than 500 KB."
}

record_revision() {
    record=${name}_revision-$revision
    docker config inspect "$record" > /dev/null 2>&1 || echo "$revision" | docker config create --label "swoosh.revision-of=$name" \
        --label "swoosh.cluster=$cluster_id" --label "swoosh.revision=$revision" "$record" - > /dev/null
    for config in $(docker config ls --filter "label=swoosh.revision-of=$name" --format '{{.Name}}'); do
        [ "$config" = "$record" ] || docker config rm "$config" > /dev/null
    done
}

remove_unused_files() { # Docker refuses to remove those in use
    for kind in secret config; do
        docker "$kind" rm $(docker "$kind" ls --quiet --filter "label=swoosh.files-of=$name") > /dev/null 2>&1 || true
    done
}
