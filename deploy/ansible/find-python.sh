# Prints the path of the Python 3.14 that SWOOSH should use on this machine. If the machine lacks one, it prints the
# machine's processor and the reason, and exits with 3. It changes nothing.
#
#   find-python.sh FOLDER NAMED
#
# FOLDER is that of unpack-python.sh. NAMED is the variable swoosh_python, or empty.
set -eu
folder=$1 named=$2
cd /

# Sets `path`, or else `problem`.
examine() {
    path=$("$1" -I -c 'import os, sys; sys.version_info[:2] == (3, 14) and print(os.path.realpath(sys.executable))' 2> /dev/null) || path=
    case $path in
        '') problem="$1 is missing, or is not Python 3.14" ;;
        /home/* | /root/* | /run/user/*) problem="$path is in a home folder, which the services cannot read" ;;
        *) return 0 ;;
    esac
    return 1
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
