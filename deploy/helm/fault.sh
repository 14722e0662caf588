# Causes and undoes the faults of `swoosh chaos --cluster`.
#
#   fault.sh list | cause FAULT NODE | undo FAULT NODE
. "$(dirname "$0")/common.sh"
require_recorded_place

if [ "$1" = list ]; then
  case $(read_field service/swoosh .spec.type):$endpoint in
    ClusterIP:127.* | ClusterIP:localhost:*)
      fail "A forwarded port ends with its pod. Set \`service.type\` and \`endpoint\` in values.yaml, and apply." ;;
  esac
  echo stop
elif [ "$1" = cause ]; then # the StatefulSet makes a new pod by itself
  for pair in $members; do [ "${pair#*=}" != "$3" ] || kube delete pod "${pair%=*}"; done
fi
