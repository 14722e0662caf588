# Runs the helper in its container. Files such as .git-credentials must be writable, so its home links to copies in memory.
set -eu
for file in /run/secrets/.[!.]*; do
    [ ! -f "$file" ] || { install -m 600 "$file" /dev/shm/ && ln -sf "/dev/shm/${file##*/}" "$HOME/"; }
done
export SWOOSH_HELPER_STARTED_BY=apply
export SWOOSH_SANDBOX=off # the container is the sandbox
exec swoosh helper --key /run/secrets/helper.pem "$@"
