# Three SWOOSH nodes on Kubernetes 1.29 or newer, as a StatefulSet. Set your image below, and type in this directory:
#
#   swoosh init cluster --at swoosh-1.swoosh-members:8080 --at swoosh-2.swoosh-members:8080 --at swoosh-3.swoosh-members:8080
#   for n in 1 2 3; do tar -czf first-start/swoosh-$n.tgz --exclude age.key -C cluster/node-$n .; done
#   kubectl apply -k first-start
#   kubectl apply -k .                 # repeat this line for a new license or image
#   kubectl rollout status statefulset/swoosh
#   kubectl delete -k first-start      # so that a node that loses its disk cannot start from its first store
#
# Keep the directory cluster/ in a safe place; it has all private keys.
# For a new cluster, use the Helm chart (docs/deploy.md). docs/upgrades.md says how to move this one to it.

apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization

resources: [nodes.yaml, network.yaml]

images:
  - name: swoosh
    newName: swoosh # your registry's name for the image built from deploy/container/Containerfile
    newTag: latest

generatorOptions:
  disableNameSuffixHash: true # so that running nodes see a renewed license

configMapGenerator:
  - name: swoosh-cluster
    files: [cluster/genesis.json, cluster/license.json]

secretGenerator:
  - name: swoosh-identities # each pod mounts only its own key
    files:
      - swoosh-1=cluster/node-1/age.key
      - swoosh-2=cluster/node-2/age.key
      - swoosh-3=cluster/node-3/age.key
