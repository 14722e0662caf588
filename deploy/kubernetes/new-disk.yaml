# Replaces the store of one node whose disk is lost or damaged. This patch starts that node once with --rejoin, and an
# admin then accepts its new store. docs/recovery.md#one-node-is-lost explains the procedure.
#
# The example replaces swoosh-2; for another pod, change `node=` below. Then type in this directory:
#
#   kubectl apply -k first-start     # provides the node's configuration and certificate again
#   kubectl patch statefulset swoosh --type json --patch-file new-disk.yaml
#   kubectl delete pod/swoosh-2      # and pvc/data-swoosh-2 if the volume is lost
#   swoosh member replace node-2 --key cluster/keys/admin.pem --endpoint URL
#   kubectl apply -k .               # undoes the patch; first wait until `swoosh status` shows the node as healthy
#   kubectl delete -k first-start
#
# Every path that this patch changes is also set in nodes.yaml, because `kubectl apply` resets only what it has set.

- {op: replace, path: /spec/updateStrategy/type, value: OnDelete}
- op: replace
  path: /spec/template/spec/containers/0/command
  value:
    - sh
    - -euc
    - |
      node=swoosh-2 mark=replaced-1  # change the mark if this disk was replaced before
      cd /app/data
      set -- serve --config /app/data/swoosh.toml
      if test "$POD" = "$node"; then
        # A store without the file `witness` counts as lost. --rejoin is passed until it has made a new one.
        if ! test -e "$mark"; then touch witness; mv witness "$mark"; fi
        if ! test -e witness; then set -- "$@" --rejoin; fi
      fi
      exec env --block-signal=TERM swoosh "$@"
