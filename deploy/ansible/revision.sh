# Prints the revisions of the cluster's directory that were last applied to the machines that answer.
set -eu
command -v ansible-playbook > /dev/null || { echo "apply needs Ansible. Install the package ansible-core." >&2; exit 1; }
found=$(mktemp)
trap 'rm -f "$found"' EXIT
ANSIBLE_PIPELINING=1 REVISIONS_FILE=$found \
    ansible-playbook -i generated/inventory.yaml -i inventory.yaml generated/revision.yaml "$@" >&2
cat "$found"
