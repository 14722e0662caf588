# Recovers from the loss of most disks. This patch keeps all nodes from starting until you have copied a restored
# cluster onto their disks. docs/recovery.md#a-majority-is-lost explains the procedure. Type in this directory:
#
#   kubectl patch statefulset swoosh --type json --patch-file restore.yaml
#   kubectl delete pod/swoosh-1 pod/swoosh-2 pod/swoosh-3    # and pvc/data-swoosh-N of each lost volume
#   kubectl get pods                                         # wait until all say Init:0/1, so that no node runs
#   mkdir left                                               # for a survivor's files, unless you restore a backup
#   kubectl exec swoosh-2 -c first-start -- tar -c -C /disk/node . | tar -x -C left
#   swoosh init new --from-store left --at …                 # the addresses are in kustomization.yaml
#   mv cluster cluster.lost; mv new cluster
#   kubectl apply -k . -l app.kubernetes.io/name!=swoosh     # updates everything except the nodes
#   for n in 1 2 3; do tar -cz --exclude age.key -C cluster/node-$n . | kubectl exec -i swoosh-$n -c first-start -- \
#     sh -euc 'cd /disk; rm -rf sent; mkdir sent; tar -xz -C sent; mv sent restored'; done
#   kubectl apply -k .                                       # undoes the patch, once all nodes are healthy
#
# A disk's old content is then in /app/data/before-restore of its pod; delete it when you no longer need it.
# Finally, prepare for new-disk.yaml: remove store, history and witness from each cluster/node-N, and repeat the `tar`
# command at the top of kustomization.yaml.

- {op: replace, path: /spec/updateStrategy/type, value: OnDelete}
- op: replace
  path: /spec/template/spec/initContainers/0/command
  value:
    - sh
    - -euc
    - |
      cd /disk
      if test -e node/restored; then exit; fi  # already restored; nodes.yaml removes this marker
      until test -e restored; do sleep 1; done
      if test -e node; then mv node restored/before-restore; fi
      touch restored/restored
      mv restored node
