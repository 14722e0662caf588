# What the scripts beside this file share. cluster.sh, from `swoosh prepare`, has the cluster's variables and Secrets.
set -eu
generated=$(dirname "$0")
. "$generated/cluster.sh"

fail() {
  echo "$*" >&2
  exit 1
}

kube() {
  verb=$1
  shift
  kubectl "$verb" ${context:+--context "$context"} ${namespace:+-n "$namespace"} "$@"
}

chart() {
  helm "$@" swoosh "$generated/swoosh" -f "$generated/../values.yaml" -f "$generated/cluster.json" \
    ${context:+--kube-context "$context"} ${namespace:+-n "$namespace"}
}

command -v kubectl >/dev/null || fail "kubectl is not installed."
helm upgrade --help | grep -q -e --take-ownership || fail "Install Helm 3.17 or newer."
