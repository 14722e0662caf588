# Runs on a machine from which a cluster's services have been removed. It removes the rest, and prints what stays.
#
#   uninstall.sh PREFIX UNITS USERS
set -eu
prefix=$1
if [ ! -d "/etc/$prefix/applied" ] || [ -n "$(ls "/etc/$prefix/applied")" ]; then
    echo "This cluster is not installed here."
    exit
fi

for unit in $2; do rm -f "/etc/systemd/system/$unit"; done
systemctl daemon-reload
rmdir "/opt/$prefix/releases" "/opt/$prefix/pythons" "/opt/$prefix" "/etc/$prefix/files" 2> /dev/null || true
echo "The services, their keys, the release and any Python that apply has brought are removed."

# The number of a deleted user would go to the next new one, who could then read the data.
for user in $3; do
    if [ -e "/var/lib/$user" ]; then
        echo "The data in /var/lib/$user stays, and so does its owner. To delete both for good: userdel --remove $user"
    elif id "$user" > /dev/null 2>&1; then
        userdel "$user"
    fi
done
echo "Folders that inventory.yaml names under disks stay too."
[ ! -e "/var/lib/$prefix-backup" ] || echo "The backups in $(realpath "/var/lib/$prefix-backup") stay."
echo "/etc/$prefix stays, with the record of what was last applied. It has no secrets."
echo "Packages that apply has installed stay: it uses haproxy, git and bubblewrap, and python3.14-venv with a distribution's Python."
