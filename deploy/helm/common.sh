# What the scripts beside this file share. cluster.sh, from `swoosh prepare`, has the cluster's variables and Secrets.
set -eu
generated=$(dirname "$0")
directory=$generated/.. settings=values.yaml
. "$generated/cluster.sh"
. "$generated/place.sh"

kube() {
  verb=$1
  shift
  kubectl "$verb" ${context:+--context "$context"} ${namespace:+-n "$namespace"} "$@"
}

release() { helm "$@" ${context:+--kube-context "$context"} ${namespace:+-n "$namespace"}; }
chart() { release "$@" swoosh "$generated/swoosh" -f "$directory/values.yaml" -f "$generated/cluster.json"; }
render() { chart template --kube-version 1.29.0 --show-only "$@"; } # some builds of Helm assume an older one
read_field() { kube get "$1" --ignore-not-found -o "jsonpath={$2}"; }
read_context() { kubectl config view --minify --context "$context" -o "jsonpath={$1}"; }
has_revision() { [ -n "$(read_field configmap/swoosh-revision .data.revision)" ]; }

# A context's name differs between workstations. Somebody with rights in only one namespace has to go by the address.
find_place() {
  if ! id=$(read_field namespace/kube-system .metadata.uid 2>/dev/null); then
    read_field configmap/swoosh-revision .metadata.name >/dev/null # fails if the cluster cannot be reached
    id=$([ -z "$context" ] || read_context '.clusters[0].cluster.server')
  fi
  place_id="$id $namespace" place="the namespace $namespace of the context $context ($id)"
}

# POD OPTIONS. Starts a pod from fetch.yaml, which has a volume at /volume. The caller deletes it.
mount_volume() {
  render templates/fetch.yaml --set "fetch.name=$1,$2" | kube replace --force -f - >/dev/null
  kube wait pod "$1" --for condition=Ready --timeout 3m >/dev/null && return
  echo "The volume cannot be mounted. $(read_field "pod/$1" '.status.conditions[*].message')" >&2
  return 1
}

command -v kubectl >/dev/null || fail "kubectl is not installed."
helm upgrade --help | grep -q -e --take-ownership || fail "Install Helm 3.17 or newer."

# A switch of the context or its namespace in another terminal must not redirect the rest of this run. A pod has no context.
[ -n "$context" ] || context=$(kubectl config current-context 2>/dev/null) || true
if [ -n "$context" ] && [ -z "$namespace" ]; then
  namespace=$(read_context '.contexts[0].context.namespace')
  namespace=${namespace:-default}
fi
