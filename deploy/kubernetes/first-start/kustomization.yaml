# A secret with each node's directory as `swoosh init` made it. The keys in it are encrypted; the store is not.
# It is separate from the other resources because you delete it after the first start, and a later `kubectl apply -k .`
# must not bring it back. The commands are at the top of ../kustomization.yaml.

apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization

generatorOptions:
  disableNameSuffixHash: true

secretGenerator:
  - name: swoosh-first-start
    files: [swoosh-1.tgz, swoosh-2.tgz, swoosh-3.tgz]
