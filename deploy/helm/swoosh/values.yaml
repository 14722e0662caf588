# The defaults. Set your own values in values.yaml at the top of the cluster's directory, and run `apply`.

context: "" # of kubectl; empty means the current one, which apply then insists on
namespace: "" # empty means that of the context
endpoint: 127.0.0.1:8080 # where your workstation reaches the cluster: a forwarded port, or the Service

image:
  repository: swoosh
  tag: latest # give each release its own tag, or `apply` sees no change
  pullPolicy: IfNotPresent
imagePullSecrets: []

resources:
  requests: {cpu: "1", memory: 1Gi}
  limits: {memory: 2Gi}
persistence: # each node's volume
  size: 20Gi
  storageClass: "" # empty means the default class
  accessMode: ReadWriteOncePod # or ReadWriteOnce, if the class has no CSI driver

podAntiAffinity: hard # `soft` allows two nodes on one machine, whose failure can then stop the cluster
nodeSelector: {}
tolerations: []
affinity: {}
topologySpreadConstraints:
  - topologyKey: topology.kubernetes.io/zone
    maxSkew: 1
    whenUnsatisfiable: ScheduleAnyway
    labelSelector: {matchLabels: {app.kubernetes.io/name: swoosh}}
priorityClassName: ""

podAnnotations: {}
podLabels: {}
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
preStopSeconds: 5 # how long a deleted pod keeps serving, until no balancer sends it connections
podSecurityContext: # of all pods
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}

service:
  type: "" # NodePort or LoadBalancer; a new Service is otherwise a ClusterIP
  annotations: {}
networkPolicy: # lets only nodes reach the members' port
  enabled: true
  from: [] # who may call, beside the helper and the backups; empty means everybody
  egress: [] # what nodes may reach, beside each other and DNS; empty means everything

monitoring: # for the Prometheus Operator; the pods also have the annotations prometheus.io/…
  podMonitor: false
  prometheusRule: false
  labels: {} # by which your Prometheus selects both
  tlsConfig: {} # needs `ca` if your own authority has issued the certificate for callers

helper:
  enabled: true
  image: "" # the nodes' image plus the tools of your projects' checks; empty means the nodes' image
  args: [] # options of `swoosh helper`; the files of helper/ are in its working directory
  resources:
    requests: {cpu: 100m, memory: 256Mi}
  nodeSelector: {}
  tolerations: []
  affinity: {}
  podAnnotations: {}
  podLabels: {}
  extraEnv: []
  extraVolumes: []
  extraVolumeMounts: []

backup: # the pod of fetch.sh also gets these resources, tolerations, annotations and labels
  enabled: true
  schedule: 0 3 * * *
  timeZone: Etc/UTC
  keep: 14
  persistence:
    size: 50Gi
    storageClass: "" # best one that does not fail together with the nodes' volumes
    existingClaim: ""
  resources:
    requests: {cpu: 100m, memory: 256Mi}
  nodeSelector: {}
  tolerations: []
  affinity: {}
  podAnnotations: {}
  podLabels: {}
