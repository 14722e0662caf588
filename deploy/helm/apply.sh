# Creates the Secrets, which Helm must not record, and installs or upgrades the chart.
#
# Kubernetes then restarts the pods one at a time, from the highest number down. But it never gets past a pod that is
# not ready, and it does not notice one with a lower number. So this script replaces such pods first.
# It succeeds only once every node has the change. With --move, it accepts another cluster or namespace than before.
# shellcheck disable=SC2086 # lists of names are split on purpose
. "$(dirname "$0")/common.sh"

nodes=app.kubernetes.io/name=swoosh
created=app.kubernetes.io/part-of=swoosh,app.kubernetes.io/managed-by=swoosh
is_ready='{.metadata.deletionTimestamp}{.status.conditions[?(@.type=="Ready")].status}'
obstacle='{.status.conditions[?(@.type=="PodScheduled")].message}{.status.containerStatuses[*].state.waiting.reason}'

# Applied on the client's side, a Secret's content would be copied into an annotation.
create() {
  kube create "$@" --dry-run=client -o json |
    kube label --local -f - -o json "${created%,*}" "${created#*,}" |
    kube apply --server-side --force-conflicts -f - >/dev/null
}

upgrade() {
  case $(helm version --short) in
    v3.*) force='' ;;
    *) force='--server-side=true --force-conflicts' ;; # takes back fields that kubectl has set, as Helm 3 does
  esac
  chart upgrade --install --take-ownership $force --set "cluster.updateStrategy=$1" >/dev/null
  generation=$(read_field statefulset/swoosh .metadata.generation)
  kube wait statefulset/swoosh --for "jsonpath={.status.observedGeneration}=$generation" --timeout 2m >/dev/null
}

# Sets `ready` and `unready` to lists of pods, and `strategy` to OnDelete if a rollout would stop one more node.
check_readiness() {
  states=$(kube get pods -l $nodes -o "jsonpath={range .items[*]} {.metadata.name}=$is_ready{end}")
  ready='' unready='' strategy=RollingUpdate
  for pod in $pods; do
    case $states in
      *" $pod=True"*) ready="$ready $pod"; [ -z "$unready" ] || strategy=OnDelete ;;
      *) unready="$unready $pod" ;;
    esac
  done
}

# Gives the selected pods a moment, and then takes those that are ready out of `unready`.
forget_recovered_pods() {
  kube wait pods "$@" --for condition=Ready --timeout 20s >/dev/null 2>&1 || true
  still_unready=''
  for pod in $unready; do
    state=$(kube get pod "$pod" --ignore-not-found -o "jsonpath=$is_ready")
    [ "$state" = True ] || still_unready="$still_unready $pod"
  done
  unready=$still_unready
}

ask() { kube exec "$1" -- curl -sk --noproxy '*' -m 5 "$scheme://127.0.0.1:8080$2" 2>/dev/null; }
explain() { echo "$1: $(ask "$1" /health/ready || echo "not ready; see \`kubectl describe pod $1\`")"; }

# wait_for live|ready POD: waits until the pod has the change and is in that state, and says what holds it up.
wait_for() {
  deadline=$(($(date +%s) + 600)) told=''
  while [ "$(date +%s)" -lt $deadline ]; do
    state=$(kube get pod "$2" --ignore-not-found -o "jsonpath={.metadata.labels.controller-revision-hash} $is_ready $obstacle")
    case $state in
      "$wanted True "*) return ;;
      "$wanted "*CrashLoopBackOff)
        kube logs "$2" | tail -n 5 >&2
        fail "$2 does not start. Correct that, and apply again." ;;
      "$wanted "*)
        cause=${state#* * }
        [ "${cause:-$told}" = "$told" ] || echo "$2: $cause"
        told=$cause
        if [ "$1" = live ] && ask "$2" /health/live >/dev/null; then return; fi ;;
    esac
    sleep 3
  done
  fail "The rollout has not got past $2; see \`kubectl get pods\` and \`swoosh status\`. Then apply again."
}

# `helm rollback` needs the Secrets of the revisions that Helm keeps.
remove_unused_secrets() {
  history=$(release history swoosh)
  for number in $(echo "$history" | awk '$1 ~ /^[0-9]+$/ { print $1 }'); do
    values=$(release get values swoosh --revision "$number")
    unused_secrets=$unused_secrets$(echo "$values" | sed -n 's/.*: \(swoosh-[a-z]*-[0-9a-f]*\)$/,metadata.name!=\1/p' | tr -d '\n')
  done
  kube delete secrets -l $created --field-selector "$unused_secrets" >/dev/null
}

# Prints the id, the restarts and the start of the helper's pod. The start is missing unless it runs.
identify_helper_run() {
  container='.status.containerStatuses[?(@.name=="helper")]'
  kube get pods -l app.kubernetes.io/name=swoosh-helper --field-selector status.phase=Running \
    -o "jsonpath={range .items[*]}{.metadata.uid} {$container.restartCount} since={$container.state.running.startedAt}{end}"
}

# The helper has no port to probe, and Kubernetes restarts it whenever it exits.
does_helper_keep_running() {
  echo "Checking that the helper keeps running"
  kube rollout status deployment/swoosh-helper --timeout 5m >/dev/null || return
  before=$(identify_helper_run)
  sleep 10
  [ "${before%since=}" = "$before" ] && [ -n "$before" ] && [ "$(identify_helper_run)" = "$before" ]
}

# This comes last, so that the backups' volume and the helper hold up no repair of the nodes.
finish() {
  backups=$(read_field cronjob/swoosh-backup .metadata.name)
  if [ -n "$backups" ]; then
    trap 'kube delete pod swoosh-check --ignore-not-found --wait=false >/dev/null' EXIT
    trap 'exit 130' HUP INT TERM
    { mount_volume swoosh-check fetch.writable=true &&
      kube exec swoosh-check -- sh -c "$(cat "$generated/check-folder.sh")" sh "/volume/$cluster_id"; } ||
      fail "The nodes are up to date, but no backup can be written. Correct the volume, or \`backup\` in values.yaml."
  fi
  helper=$(read_field deployment/swoosh-helper .metadata.name)
  if [ -n "$helper" ] && ! does_helper_keep_running; then
    for pod in $(kube get pods -l app.kubernetes.io/name=swoosh-helper -o 'jsonpath={.items[*].metadata.name}'); do
      echo "$pod: $(kube get pod "$pod" --ignore-not-found -o "jsonpath=$obstacle")" >&2
      kube logs "$pod" | tail -n 5 >&2
    done
    fail "The nodes are up to date, but the helper does not keep running. Correct helper/, or \`helper\` in values.yaml."
  fi
  echo "Applied."
  exit
}

# Only the image itself can tell which release it has.
check_image() {
  [ "$(read_field statefulset/swoosh '.spec.template.spec.containers[0].image') $running_id" != "$image $cluster_id" ] || return 0
  trap 'kube delete pod swoosh-check --ignore-not-found --wait=false >/dev/null' EXIT
  trap 'exit 130' HUP INT TERM
  render templates/fetch.yaml --set fetch.name=swoosh-check,fetch.bare=true | kube replace --force -f - >/dev/null
  kube wait pod swoosh-check --for condition=Ready --timeout 10m >/dev/null ||
    fail "Cannot run $image, so nothing was changed: $(kube get pod swoosh-check -o "jsonpath=$obstacle"). Check \`image\` in values.yaml."
  found=$(kube exec swoosh-check -- python3 -c "$describe_release")
  accept_release "$found"
  kube delete pod swoosh-check --wait=false >/dev/null
}

require_own_place "$*"
statefulset=$(render templates/nodes.yaml)
# Somebody with rights in only one namespace may not ask whether it exists.
if [ -n "$namespace" ] && found=$(read_field "namespace/$namespace" .metadata.name 2>/dev/null) && [ -z "$found" ]; then
  kube create namespace "$namespace"
fi
running_id=$(read_field statefulset/swoosh '.metadata.annotations.swoosh/cluster-id')
check_image
if [ "${running_id:-$cluster_id}" != "$cluster_id" ]; then
  check_readiness
  [ -z "$ready" ] || fail "The cluster $running_id still runs. To run $cluster_id beside it, set \`namespace\` in values.yaml." \
    "To replace it, first run \`helm uninstall swoosh\`, which keeps its volumes and backups."
  kube delete statefulset swoosh --cascade=foreground --timeout 5m
elif [ -n "$(read_field statefulset/swoosh .metadata.name)" ]; then
  printf '%s\n' "$statefulset" | kube replace --dry-run=server -f - >/dev/null ||
    fail "Nothing was changed. Correct values.yaml, whose \`persistence\` must be that of the running StatefulSet. To" \
      "change it for new volumes, first run \`kubectl delete statefulset swoosh --cascade=orphan\`."
  if [ -z "$running_id" ]; then # it was made without Helm, and Helm would keep the fields that the chart lacks
    [ "$(read_field configmap/swoosh-cluster '.data.genesis\.json')" = "$(cat config/genesis.json)" ] ||
      fail "Another cluster runs in this namespace. Run \`swoosh convert\` on its directory, or set \`namespace\` in values.yaml."
    kube delete statefulset swoosh --cascade=orphan >/dev/null # its pods keep running
  fi
fi

record_place
create configmap swoosh-revision --from-literal "revision=$revision $release_mark"
create_secrets
check_readiness
upgrade $strategy
applied_strategy=$strategy
wanted=$(read_field statefulset/swoosh .status.updateRevision)
outdated="$nodes,controller-revision-hash!=$wanted"

# Pods that had only missed a probe or lost their leader must restart one at a time.
[ -z "$unready" ] || forget_recovered_pods -l "$outdated"
if [ -n "$unready" ]; then
  for pod in $unready; do
    kube delete pods -l "$outdated" --field-selector "metadata.name=$pod" --wait=false >/dev/null
  done
  for pod in $unready; do wait_for live "$pod"; done
  # A node with data may be ready in a moment, or it may wait for a person, as an empty one does.
  ask "$pod" /health | grep -q '"empty_disk"' || forget_recovered_pods $unready
fi

for pod in $unready; do explain "$pod"; done
remaining=$(kube get pods -l "$outdated" -o name)
if [ -n "$remaining" ]; then
  [ -z "$unready" ] || echo "Waiting until all nodes are ready, since restarting another could stop the cluster."
  [ $applied_strategy = RollingUpdate ] || kube wait pod $pods --for condition=Ready --timeout 10m >/dev/null ||
    fail "Some nodes do NOT have the change; see \`swoosh status\`. Apply again once all are ready."
  unready=''
fi
[ $applied_strategy = RollingUpdate ] || upgrade RollingUpdate
[ -z "$unready" ] || finish # all have the change, and some wait for a command such as `swoosh bootstrap`

for pod in $(printf '%s\n' $pods | sort -t - -k 2nr); do
  wait_for ready "$pod"
  echo "$pod is up to date."
done
remove_unused_secrets
finish
