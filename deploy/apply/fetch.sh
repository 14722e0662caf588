# Copies a backup out of its volume, also while the cluster is uninstalled. Under Swarm, set DOCKER_HOST=ssh://ITS_MACHINE.
set -eu
fail() { echo "$*" >&2; exit 1; }

case ${1:-}:$# in
    backup:2 | backup:3) ;;
    *) fail "Usage: sh $0 backup FILE [NAME]    lists the backups, and copies the newest, or the named one, to FILE" ;;
esac
[ ! -e "$2" ] || fail "$2 exists, and is not overwritten. Choose another name."
draft=$(mktemp "$2.XXXXXX")
trap 'rm -f "$draft"' EXIT
trap 'exit 130' HUP INT TERM
sh "$(dirname "$0")/fetch-backup.sh" "${3:-}" > "$draft"
swoosh snapshot inspect "$draft" > /dev/null
mv "$draft" "$2"
echo "Wrote $2."
