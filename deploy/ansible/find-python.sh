# Prints the path of the Python 3.14 that SWOOSH should use on this machine. If the machine lacks one, it prints the
# machine's processor and the reason, and exits with 3. It changes nothing.
#
#   find-python.sh FOLDER NAMED
#
# FOLDER is that of unpack-python.sh. NAMED is the variable swoosh_python, or empty.
set -eu
folder=$1 named=$2
cd /

# Sets `path`. If that Python cannot be used, it fails, and `problem` says why.
examine() {
    path=$("$1" -I -c 'import os, sys; sys.version_info[:2] == (3, 14) and print(os.path.realpath(sys.executable))' 2> /dev/null) || path=
    problem="$1 is missing, or is not Python 3.14"
    [ -n "$path" ] || return 1
    problem="$path is in a home folder, which the services cannot read"
    for hidden in /home /root /run/user; do # as with the units' ProtectHome
        case $path in "$hidden"/*) return 1 ;; esac
    done
}

if [ -n "$named" ]; then
    examine "$named" && echo "$path" && exit
    echo "$problem. Correct swoosh_python in inventory.yaml, or remove it, and apply brings a Python." >&2
    exit 1
fi

# One that apply has brought stays in use, even if the machine gets its own later.
if (cd "$folder/current" && sha256sum --check --status files.sha256) 2> /dev/null && examine "$folder/current/bin/python3.14"; then
    echo "$path"
    exit
fi

if examine python3.14; then
    # setpriv itself still has root's capabilities when it starts a program.
    setpriv --reuid nobody --regid "$(id -g nobody)" --clear-groups env "$path" -I -c '' > /dev/null 2>&1 && echo "$path" && exit
    problem="the services' users cannot run $path"
fi
[ ! -L "$folder/current" ] || problem="the Python in $folder is damaged"
uname -m
echo "$problem"
exit 3
