# Lists the backups, and prints the one named $1, or else this cluster's newest, or else any cluster's.
# Use fetch.sh, which verifies the copy and overwrites nothing.
set -eu
. "$(dirname "$0")/cluster.sh"

[ ! -t 1 ] || { echo "Name the file to write: sh $(dirname "$0")/fetch.sh backup FILE" >&2; exit 2; }
docker run --rm --no-healthcheck --network none --log-driver none --volume "$backups:/app/data:ro" --entrypoint sh "$image" -c '
    ls -t -- */*.tar.gz >&2 || { echo "This machine has no backups. Set DOCKER_HOST to the one that has them. A new cluster needs five minutes for its first." >&2; exit 1; }
    file=${2:-$({ ls -t -- "$1"/*.tar.gz 2> /dev/null || ls -t -- */*.tar.gz; } | head -n 1)}
    echo "Fetching $file" >&2
    cat -- "$file"' sh "$cluster_id" "$@"
