# Copies the input of `swoosh restore` from a volume. It needs no running node, and works after `helm uninstall`.
. "$(dirname "$0")/common.sh"

case ${1:-}:$# in
  list:1 | backup:2 | backup:3) claim='' ;;
  store:3) claim=$3 ;;
  *) fail "Usage: sh $0 COMMAND
  backup FILE [NAME]    copy the newest backup, or the named one, to FILE
  list                  list the backups' names, newest first
  store FOLDER CLAIM    copy a stopped node's store from its volume, such as data-swoosh-2" ;;
esac
[ ! -e "${2:-}" ] || fail "$2 exists, and is not overwritten. Choose another name."

require_own_place ''
umask 077
draft=''
trap 'rm -rf ${draft:+"$draft"}; kube delete pod swoosh-fetch --ignore-not-found >/dev/null' EXIT
trap 'exit 130' HUP INT TERM
mount_volume swoosh-fetch "fetch.claim=$claim"

if [ "$1" = store ]; then
  draft=$(mktemp -d "${2%/}.XXXXXX")
  kube exec swoosh-fetch -- tar -c -C /volume/node . >"$draft/.tar"
  tar -x --no-same-owner --no-same-permissions -f "$draft/.tar" -C "$draft"
  rm "$draft/.tar"
else
  names=$(kube exec swoosh-fetch -- sh -c 'cd /volume && ls -t -- */*.tar.gz') || fail "The volume has no backup."
  [ "$1" != list ] || { echo "$names"; exit 0; }
  draft=$(mktemp "$2.XXXXXX")
  own=$(echo "$names" | grep "^$cluster_id/") || own=$names
  kube exec swoosh-fetch -- cat "/volume/${3:-$(echo "$own" | head -n 1)}" >"$draft"
  swoosh snapshot inspect "$draft" >/dev/null
fi
mv "$draft" "$2"
echo "Wrote $2."
