apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: swoosh
  labels: &labels {app.kubernetes.io/name: swoosh}
spec:
  serviceName: swoosh-members
  replicas: 3 # changing this number alone does not resize the cluster: see docs/operations.md#add-and-remove-nodes
  ordinals: {start: 1}
  podManagementPolicy: Parallel # a node is ready only once a majority runs
  updateStrategy: {type: RollingUpdate} # one at a time, each after the last one is ready
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  selector: {matchLabels: *labels}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOncePod] # never two processes on one store
        resources: {requests: {storage: 20Gi}}
  template:
    metadata:
      labels: *labels
      annotations: {prometheus.io/scrape: "true", prometheus.io/port: "8080"}
    spec:
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 60 # time to hand the leadership over and finish open requests
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule # two nodes on one machine would fail together
          labelSelector: {matchLabels: *labels}
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: {matchLabels: *labels}
      initContainers:
        - name: first-start
          image: swoosh
          # Fills an empty disk from the secret swoosh-first-start. Without that secret, such a node stays down.
          command:
            - sh
            - -euc
            - |
              cd /disk
              if test -e node; then rm -f node/restored; exit; fi  # removes the marker that restore.yaml has left
              rm -rf new
              mkdir new
              tar -xzf "/first-start/$POD.tgz" -C new
              mv new node
          env:
            - name: POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
          volumeMounts:
            - {name: data, mountPath: /disk}
            - {name: first-start, mountPath: /first-start, readOnly: true}
          securityContext: &confined
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
      containers:
        - name: swoosh
          image: swoosh
          command: [env, --block-signal=TERM, swoosh, serve, --config, /app/data/swoosh.toml] # as in the image
          ports:
            - {name: http, containerPort: 8080}
            - {name: members, containerPort: 8180}
          env:
            - name: POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - {name: SWOOSH_GENESIS, value: /cluster/genesis.json}
            - {name: SWOOSH_LICENSE, value: /cluster/license.json}
            - {name: SWOOSH_IDENTITY, value: /identity/age.key}
          volumeMounts:
            - {name: data, mountPath: /app/data, subPath: node}
            - {name: cluster, mountPath: /cluster, readOnly: true}
            - {name: identities, mountPath: /identity/age.key, subPathExpr: $(POD), readOnly: true}
          # The Service sends connections to a deleted pod for a few more seconds.
          lifecycle: {preStop: {exec: {command: [sleep, "5"]}}}
          # The probes call from inside the pod, so that they also work with `plain_http = "loopback"`.
          # Restart only a process that does not respond. Restarting a node does not help a cluster without a leader.
          startupProbe:
            exec: {command: [curl, -fsS, --noproxy, "*", "http://127.0.0.1:8080/health/live"]}
            periodSeconds: 2
            failureThreshold: 150
          livenessProbe:
            exec: {command: [curl, -fsS, --noproxy, "*", "http://127.0.0.1:8080/health/live"]}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            exec: {command: [curl, -fsS, --noproxy, "*", "http://127.0.0.1:8080/health/ready"]}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 2
          resources:
            requests: {cpu: "1", memory: 1Gi}
            limits: {memory: 2Gi}
          securityContext: *confined
      volumes:
        - name: cluster
          configMap: {name: swoosh-cluster}
        - name: identities
          secret: {secretName: swoosh-identities, defaultMode: 0440}
        - name: first-start
          secret: {secretName: swoosh-first-start, defaultMode: 0440, optional: true}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: swoosh}
spec:
  maxUnavailable: 1
  selector: {matchLabels: {app.kubernetes.io/name: swoosh}}
