# Unpacks FOLDER/download.tar.gz into a new folder beside it, and prints the path of the Python in there.
#
#   unpack-python.sh FOLDER
#
# The link FOLDER/current leads to the new folder only once that is whole and on the disk. A running node keeps its Python.
set -eu
umask 022
folder=$1
new=$(mktemp -d "$folder/3.14-XXXXXXXX")
trap 'rm -rf "$new" "$folder/download.tar.gz"' EXIT
cd "$new"

tar --no-same-owner -xzf "$folder/download.tar.gz"
chmod -R u+w,go=rX .
if ! bin/python3.14 -I -c ''; then
    echo "The downloaded Python does not run on this machine. Install Python 3.14 there, and set swoosh_python in inventory.yaml to its path." >&2
    exit 1
fi
# The services cannot write bytecode. Without it, each start would compile what it imports.
bin/python3.14 -I -m compileall -q -j 0 -x '/(site-packages|test)/' lib/python3.14 >&2
hashes=$(find . -name __pycache__ -prune -o -type f -exec sha256sum {} +)
printf '%s\n' "$hashes" > files.sha256
sync --file-system .

trap 'rm -f "$folder/download.tar.gz"' EXIT
ln -sfn "${new##*/}" "$folder/next"
mv -T "$folder/next" "$folder/current"
realpath bin/python3.14
