# Causes and undoes the faults of `swoosh chaos --cluster`.
#
#   fault.sh list | cause FAULT NODE | undo FAULT NODE
. generated/common.sh
require_recorded_place
if [ "$1" = list ]; then list_faults; exit; fi
for node in $nodes; do
    [ "$(look_up "$node" "$members")" != "$3" ] || "$1_fault" "$2" "$node"
done
