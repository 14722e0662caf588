# Copies a backup out of its volume, also while the cluster is uninstalled.
#
#   sh my-cluster/generated/fetch-backup.sh [NAME] > backup.tar.gz
#
# It lists all backups, and takes the newest unless you name one. Under Swarm, set DOCKER_HOST=ssh://THEIR_MACHINE.
set -eu
. "$(dirname "$0")/cluster.sh"

[ ! -t 1 ] || { echo "Name the file to write: sh $0 > backup.tar.gz" >&2; exit 2; }
docker run --rm --no-healthcheck --network none --log-driver none --volume "$backups:/app/data:ro" --entrypoint sh "$image" -c '
    ls -t -- */*.tar.gz >&2 || { echo "This machine has no backups. Set DOCKER_HOST to the one that has them." >&2; exit 1; }
    file=${1:-$(ls -t -- */*.tar.gz | head -n 1)}
    echo "Fetching $file" >&2
    cat -- "$file"' sh "$@"
