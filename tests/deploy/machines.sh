#!/bin/bash
# Several Debian 13 machines on one, each with its own systemd, Docker and SSH, for test_real_platforms.py.
#
#   machines.sh up DIR [N]           boots m0 (a workstation) and m1 to mN, by default m3; forgets the last run
#   machines.sh image DIR            builds the checkout's Containerfile, and pushes registry.example/swoosh:1
#   machines.sh install DIR          gives every machine the checkout's `swoosh`, and the wheels that it needs
#   machines.sh run DIR m1 CMD...    runs a command there as root; `systemctl reboot` works too
#   machines.sh off|on DIR m2        cuts or restores a machine's power
#   machines.sh down DIR             ends everything; no process, mount or cgroup is left
#
# Run it as root, from the top of a checkout. It needs Linux 5.14 with cgroup2 mounted, Python 3.14 with pip, uv, micromamba, and these Debian packages:
#
#   apt-get install --no-install-recommends systemd-container mmdebstrap debian-archive-keyring iproute2 openssh-client
#
# The first `up` installs Debian into DIR, which takes minutes. Later ones take ten seconds.
# Each machine has the checkout at /checkout (read-only), DIR/share at /share, and root's SSH to the others.
#
# Real: systemd, Docker 26, Compose, Swarm with its overlay networks, DNS and secrets, SSH, and a registry on m0.
# What differs:
# - The machines are systemd-nspawn containers in namespaces and a cgroup of their own, with no route out. They share the kernel,
#   clock and page cache, so a power cut loses no unsynced write. Limits on memory and CPU have no effect. It is no sandbox.
# - The base image is Debian 13 with conda-forge's Python, and already has what the build would download.
# - No machine has a Python 3.14 of its own. The command `swoosh` runs on conda-forge's, which is in /share. In place of its
#   own download, uv gets an archive of that Python.
set -euo pipefail
umask 022

[ $# -ge 2 ] || { sed -n '2,/^set /s/^# \?//p' "$0" >&2; exit 2; }
verb=$1 dir=$(realpath -m "$2") this=$(realpath "$0")
shift 2
root=$dir/root run=$dir/run

# install_python FOLDER PATH: the Python in FOLDER will be run at PATH.
install_python() {
    micromamba create --quiet --yes --prefix "$1" --relocate-prefix "$2" --always-copy \
        --override-channels --channel conda-forge python=3.14 pip
}

offer_python_to_uv() {
    rm -rf "$dir/share/python"
    install_python "$dir/share/python" /share/python
    tar -C "$dir/share" -czf "$dir/share/python.tar.gz" python
    cat > "$dir/share/downloads.json" <<END
{"cpython-3.14.0-linux-$(uname -m)-gnu": {"name": "cpython", "major": 3, "minor": 14, "patch": 0, "os": "linux", "libc": "gnu",
    "arch": {"family": "$(uname -m)"}, "url": "file:///share/python.tar.gz"}}
END
}

install_debian() {
    local packages=systemd,systemd-sysv,dbus,docker.io,docker-cli,docker-compose,docker-registry,openssh-server,openssh-client
    packages+=,iproute2,iptables,procps,sudo,curl,ca-certificates,git,python3-venv,python3-apt,prometheus,ansible-core,haproxy,bubblewrap
    rm -rf "$root" "$dir/uv.lock"
    mmdebstrap --variant=apt --keyring=/usr/share/keyrings/debian-archive-keyring.gpg --dpkgopt=force-unsafe-io \
        --include="$packages" trixie "$root" >&2
    offer_python_to_uv
    cd "$root"
    mkdir -p etc/systemd/system/docker-registry.service.d root/.ssh
    rm -f etc/hostname var/lib/dbus/machine-id
    : > etc/machine-id
    : > etc/resolv.conf
    : > etc/apt/sources.list
    printf '[global]\nno-index = true\nfind-links = /share/wheels\n' > etc/pip.conf
    { echo 127.0.0.1 localhost; echo 192.0.2.10 m0 registry.example; for n in {1..9}; do echo "192.0.2.1$n m$n"; done; } > etc/hosts
    # Without a name server of its own, Docker would try public ones.
    echo '{"insecure-registries": ["registry.example"], "dns": ["192.0.2.10"]}' > etc/docker/daemon.json
    echo '{version: 0.1, http: {addr: ":80"}, storage: {filesystem: {rootdirectory: /var/lib/docker-registry}}}' > etc/docker/registry/config.yml
    printf '[Unit]\nConditionHost=m0\n[Service]\nAmbientCapabilities=CAP_NET_BIND_SERVICE\n' > etc/systemd/system/docker-registry.service.d/m0.conf
    ssh-keygen -q -t ed25519 -N '' -C machines -f root/.ssh/id_ed25519
    cp root/.ssh/id_ed25519.pub root/.ssh/authorized_keys
    echo "* $(cat etc/ssh/ssh_host_ed25519_key.pub)" > etc/ssh/ssh_known_hosts
    printf '#!/bin/sh\nPYTHONPATH=/share/site exec /share/python/bin/python3.14 /share/site/bin/swoosh "$@"\n' > usr/local/bin/swoosh
    chmod +x usr/local/bin/swoosh
    for unit in systemd-sysctl.service systemd-binfmt.service {console-getty,prometheus,haproxy}.service {apt-daily,apt-daily-upgrade,fstrim}.timer; do
        ln -sf /dev/null "etc/systemd/system/$unit"
    done
    cp "$this" "$dir/installed"
}

# Stands in for the Containerfile's base image.
make_base_image() {
    local base=$dir/base
    rm -rf "$base" "$dir/venv"
    mmdebstrap --variant=apt --keyring=/usr/share/keyrings/debian-archive-keyring.gpg --dpkgopt=force-unsafe-io \
        --include=ca-certificates,netbase,curl,git,haproxy,openssh-client trixie "$base" >&2
    install_python "$base/opt/python" /opt/python
    ln -s /opt/python/bin/{python3,pip} "$base/usr/local/bin/"
    pip download --quiet --dest "$base/wheels" "$(grep -o 'uv==[0-9.]*' deploy/container/Containerfile)"
    UV_PROJECT_ENVIRONMENT=$dir/venv uv sync --quiet --cache-dir "$base/root/.cache/uv" --python 3.14 \
        --locked --no-default-groups --no-editable --extra otel
    : > "$base/etc/apt/sources.list"
    tar -C "$base" -cf "$dir/share/base.tar" .
    cp uv.lock "$dir/"
}

# Boots a machine, and again whenever it stops. Each boot has a new network namespace, so no firewall rule survives it.
machine() {
    local name=m$1 disk=$run/m$1
    mkdir -p "$disk"/{changes,work,root,docker}
    mount -t overlay overlay -o "lowerdir=$root,upperdir=$disk/changes,workdir=$disk/work" "$disk/root"
    while sleep 1; do
        [ ! -e "$disk/off" ] || continue
        ip netns add "$name"
        ip link add "$name" up master switch type veth peer eth0 address "02:00:00:00:00:1$1" netns "$name"
        printf '%s\n' "address add 192.0.2.1$1/24 dev eth0" 'link set eth0 up' 'link set lo up' | ip -n "$name" -batch -
        mkdir "/sys/fs/cgroup/$name"
        (
            echo 0 > "/sys/fs/cgroup/$name/cgroup.procs"
            SYSTEMD_NSPAWN_API_VFS_WRITABLE=network exec systemd-nspawn --boot --directory="$disk/root" --machine="$name" \
                --register=no --keep-unit --console=read-only --resolv-conf=off --link-journal=no \
                --network-namespace-path="/run/netns/$name" --capability=CAP_NET_ADMIN --system-call-filter='@keyring bpf' \
                --bind="$disk/docker:/var/lib/docker" --bind="$dir/share:/share" --bind-ro="$PWD:/checkout"
        ) >> "$disk/console.log" 2>&1 || true
        ip link delete "$name"
        ip netns delete "$name"
        remove_cgroup "/sys/fs/cgroup/$name"
        rm -rf "/run/systemd/nspawn/"*"/$name"
    done
}

remove_cgroup() {
    echo 1 > "$1/cgroup.kill"
    while grep -q 'populated 1' "$1/cgroup.events"; do sleep 0.2; done
    find "$1" -depth -type d -delete
}

case $verb in
up)
    [ ! -e "$dir/cgroup" ] || { echo "Run down first." >&2; exit 2; }
    rm -rf "$run"
    mkdir -p "$run" "$dir/share"
    cmp -s "$this" "$dir/installed" || (install_debian)
    cgroup=$(mktemp -d "$(findmnt -fnt cgroup2 -o TARGET)$(sed -n 's/^0:://p' /proc/self/cgroup)/machines-XXXXXX")
    echo "$cgroup" > "$dir/cgroup"
    (
        echo 0 > "$cgroup/cgroup.procs"
        exec setsid unshare --net --mount --cgroup --pid --fork --mount-proc "$this" inside "$dir" "${1:-3}"
    ) < /dev/null > "$run/log" 2>&1 &
    SECONDS=0
    for n in $(seq 0 "${1:-3}"); do
        until "$this" run "$dir" "m$n" timeout 20 docker info > /dev/null 2>&1; do
            [ $SECONDS -lt 120 ] || { echo "m$n has no Docker. See $run/log and $run/m$n/console.log, and run down." >&2; exit 1; }
            sleep 1
        done
    done
    echo ready ;;
inside)
    [ $$ = 1 ] || exit 2    # only as the first process of the namespaces that `up` has made
    mount -t tmpfs tmpfs /run
    mount -t sysfs sysfs /sys
    mount -t cgroup2 cgroup2 /sys/fs/cgroup
    ip link add switch up type bridge
    for n in $(seq 0 "$1"); do machine "$n" & done
    wait ;;
install)
    uv pip install --quiet --reinstall-package swoosh --link-mode copy --python-version 3.14 --target "$dir/share/site" '.[otel]'
    # pysyncobj has no wheel of its own, and is pure Python.
    pip freeze --path "$dir/share/site" | grep -i ^pysyncobj | xargs pip wheel --quiet --use-pep517 --no-deps --wheel-dir "$dir/share/wheels"
    pip freeze --path "$dir/share/site" --exclude swoosh --exclude pysyncobj |
        xargs pip download --quiet --no-deps --only-binary :all: --python-version 3.14 --dest "$dir/share/wheels" ;;
image)
    cmp -s uv.lock "$dir/uv.lock" || make_base_image
    "$this" run "$dir" m0 sh -ec '
        docker import --change "ENV PIP_NO_INDEX=1 PIP_FIND_LINKS=/wheels UV_OFFLINE=1 LANG=C.UTF-8 PATH=/usr/local/bin:/usr/sbin:/usr/bin:/opt/python/bin" \
            /share/base.tar python:3.14-slim-trixie
        docker build --quiet --file /checkout/deploy/container/Containerfile --tag registry.example/swoosh:1 /checkout
        docker push --quiet registry.example/swoosh:1' ;;
run)
    init=$(head -1 "$(cat "$dir/cgroup")/$1/payload/init.scope/cgroup.procs")
    shift
    exec nsenter --target "$init" --all env -i -C /root HOME=/root LANG=C.UTF-8 PATH=/usr/local/bin:/usr/sbin:/usr/bin \
        UV_PYTHON_DOWNLOADS_JSON_URL=/share/downloads.json "$@" ;;
off)
    cgroup=$(cat "$dir/cgroup")
    touch "$run/$1/off"
    "$this" run "$dir" "$1" ip link set eth0 down
    echo 1 > "$cgroup/$1/cgroup.kill" ;;
on)
    rm "$run/$1/off" ;;
down)
    [ -e "$dir/cgroup" ] || exit 0
    cgroup=$(cat "$dir/cgroup")
    [ ! -d "$cgroup" ] || remove_cgroup "$cgroup"
    rm "$dir/cgroup" ;;
*)
    exec "$this" ;;
esac
