# Runs on a machine before anything changes there, and prints each reason why the cluster does not fit beside the others.
#
#   neighbours.sh PREFIX CLUSTER_ID BALANCER_PORT PORT...
set -eu
prefix=$1 cluster_id=$2 balancer_port=$3
shift 3
command -v ss > /dev/null || { echo "apply needs ss to check the ports. Install the package iproute2 there."; exit; }

# Prints the ports of a cluster's installed services. A stopped one needs its ports again when it starts.
list_ports() { # FOLDER
    for unit in "$1"/applied/*.service; do
        drop_in=/etc/systemd/system/${unit##*/}.d/cluster.conf
        [ -f "$drop_in" ] || continue
        sed -n 's/^Environment=SWOOSH_[A-Z]*_LISTEN=.*://p' "$drop_in"
        files=$(sed -n 's/^Environment=FILES=//p' "$drop_in")
        [ -z "$files" ] || sed -n 's/^ *setenv SWOOSH_LB_BIND ://p' "$files/haproxy.cfg"
    done
}

# Prints who else has the port, if anybody.
find_owner() { # PORT
    listeners=$(ss -Hltnp "sport = :$1")
    for pid in $(echo "$listeners" | grep -o 'pid=[0-9]*'); do
        ! grep -Eqs "/$prefix(@[^/]*|-balancer)\.service" "/proc/${pid#pid=}/cgroup" || return 0
    done
    for folder in $others; do
        ! list_ports "$folder" | grep -qx "$1" || { echo "the cluster $(cut -d ' ' -f 1 "$folder/revision") ($folder)"; return; }
    done
    [ -z "$listeners" ] || echo "another program ($(echo "$listeners" | sed 1q | cut -d '"' -f 2))"
}

others=''
for folder in /etc/swoosh /etc/swoosh_*; do
    name=${folder##*/}
    if [ "$name" = "$prefix" ] || [ -z "$(ls "$folder/applied" 2> /dev/null)" ]; then continue; fi
    others="$others $folder"
    if grep -q "^$cluster_id " "$folder/revision"; then
        echo "This cluster is installed with another name, and its data would not follow. Write this in inventory.yaml again: name: ${name#swoosh_}"
        exit
    fi
done

for port in $(printf '%s\n' "$@" | sort | uniq -d); do
    echo "A node and the load balancer both need the port $port. Choose another \`port\` in inventory.yaml."
done
for port; do
    owner=$(find_owner "$port")
    [ -n "$owner" ] || continue
    if [ "$port" = "$balancer_port" ]; then
        echo "The port $port belongs to $owner. Choose another \`port\` in inventory.yaml."
    else
        echo "The port $port belongs to $owner. A node takes PORT and PORT + 100: choose others with \`swoosh init --at HOST:PORT\`, or NODE=HOST:PORT for a new member."
    fi
done
