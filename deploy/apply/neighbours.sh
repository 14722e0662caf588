# Checks that the cluster fits beside the others on its machines, before apply changes anything.
# shellcheck disable=SC2086 # lists of names are split on purpose

# Docker never changes a network. Swarm accepts one that overlaps another, and then starts nothing in it.
require_subnet() { # SUBNET
    ids=$(docker network ls --quiet --filter "driver=$network_driver")
    subnets=$([ -z "$ids" ] || docker network inspect --format '{{$n := .Name}}{{range .IPAM.Config}}{{$n}}={{.Subnet}} {{end}}' $ids)
    own=$(look_up "${name}_nodes" "$subnets")
    if [ -n "$own" ]; then
        echo "$own" | grep -qxF "$1" || fail "The network ${name}_nodes has the subnet $own, which Docker cannot change." \
            "Write that in docker.yaml. Or stop the cluster, which keeps its data, and apply again: $uninstall"
        return
    fi
    other=$(printf '%s\n' "=$1" $subnets | awk -F = '
        split($2, part, "[./]") == 5 {
            first = ((part[1] * 256 + part[2]) * 256 + part[3]) * 256 + part[4]; end = first + 2 ^ (32 - part[5])
            if (NR == 1) { low = first; high = end } else if (first < high && low < end) print $1 " (" $2 ")"
        }')
    [ -z "$other" ] || fail "The subnet $1 overlaps the network $other. Choose another \`subnet\` in docker.yaml," \
        "write it in http.trusted_proxies of config/swoosh.toml too, and apply again."
}

require_network() { # NETWORK
    docker network inspect "$1" > /dev/null || fail "Create that network, or correct its name in docker.yaml."
    clusters=$(list_clusters_on "$1")
    other=$(echo "$clusters" | grep -vxF "$name" | head -n 1)
    [ -n "$other" ] || return 0
    problem="The cluster $other has the alias \`swoosh\` on $1 too, so callers there reach either. Give each its own \`network\` in docker.yaml."
    echo "$clusters" | grep -qxF "$name" || fail "$problem Nothing was changed."
    echo "Warning: $problem" >&2
}

require_port() { # PORT
    is_port_usable "$1" || fail "The port $1 cannot be used, so nothing was changed. Choose another \`port\` in docker.yaml."
}
