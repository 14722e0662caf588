# Prints the revision of the cluster's directory that was last applied. Another cluster's counts until it is uninstalled.
. generated/common.sh

require_own_place "$*"
services=$(list_services)
docker "$revision_kind" ls --format '{{.Label "swoosh.revision"}}' --filter "label=swoosh.revision-of=$name" \
    --filter "label=swoosh.cluster$([ -n "$services" ] || echo "=$cluster_id")"
