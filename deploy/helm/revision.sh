# Prints which state of the cluster's directory was applied last.
. "$(dirname "$0")/common.sh"
[ $# -eq 0 ] || fail "apply takes no arguments. Set the context, the namespace and all other values in values.yaml."
kube get configmap swoosh-revision --ignore-not-found -o 'jsonpath={.data.revision}'
