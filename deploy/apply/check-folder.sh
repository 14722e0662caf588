# Fails, and says why, unless a backup can be written into the folder $1.
set -eu
umask 077
mkdir -p "$1"
trap 'rm -f "$1/.check"' EXIT
dd if=/dev/zero of="$1/.check" bs=4096 count=1 conv=fsync status=none
