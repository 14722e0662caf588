# Runs the playbook, with the arguments of `apply`. `apply --tags uninstall` removes the services, and keeps all data.
#
#   --ask-become-pass  ask for the password that sudo needs on the machines
#   WAIT_SECONDS=300   how long a node may take to come back
#   ALLOW_OUTAGE=1     restart ready nodes although another member is not ready
#
# With pipelining, Ansible writes no key into a temporary file.
export ANSIBLE_PIPELINING=1 ANSIBLE_DISPLAY_SKIPPED_HOSTS=0
DOWNLOADS=$(mktemp -d)
export DOWNLOADS
trap 'rm -rf "$DOWNLOADS"' EXIT
trap 'exit 130' HUP INT TERM
ansible-playbook -i generated/inventory.yaml -i inventory.yaml generated/playbook.yaml "$@"
