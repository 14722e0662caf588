# Runs on the workstation. It lets uv download Python 3.14 for a machine's processor, and packs it into FOLDER/PROCESSOR.tar.gz.
#
#   download-python.sh UV FOLDER PROCESSOR
set -eu
uv=$1 folder=$2 processor=$3

"$uv" python install --quiet --no-bin --install-dir "$folder/$processor" "cpython-3.14-linux-$processor-gnu"
tar -C "$folder/$processor"/cpython-3.14.* -czf "$folder/$processor.tar.gz" .
