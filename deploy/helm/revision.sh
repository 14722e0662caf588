# Prints which state of the cluster's directory was applied last.
. "$(dirname "$0")/common.sh"
require_own_place "$*"
read_field configmap/swoosh-revision .data.revision
