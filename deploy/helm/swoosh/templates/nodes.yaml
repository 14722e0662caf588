{{- $cluster := required "run `swoosh init DIRECTORY --for kubernetes`, and install this chart with DIRECTORY/apply" .Values.cluster }}
{{- $scheme := include "swoosh.scheme" . }}

{{- $apart := fromYaml "{topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app.kubernetes.io/name: swoosh}}}" }}
{{- $strength := "requiredDuringSchedulingIgnoredDuringExecution" }}
{{- if eq .Values.podAntiAffinity "soft" }}
  {{- $strength = "preferredDuringSchedulingIgnoredDuringExecution" }}
  {{- $apart = dict "weight" 100 "podAffinityTerm" $apart }}
{{- else if ne .Values.podAntiAffinity "hard" }}
  {{- fail "podAntiAffinity in values.yaml must be hard or soft" }}
{{- end }}
{{- $terms := append (dig "podAntiAffinity" $strength list .Values.affinity) $apart }}
{{- $affinity := merge (dict "podAntiAffinity" (dict $strength $terms)) .Values.affinity }}
# Its immutable fields and the store's path must never change: existing volumes and converted clusters depend on them.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: swoosh
  labels: {{- include "swoosh.labels" "swoosh" | nindent 4 }}
  annotations: {swoosh/cluster-id: {{ quote $cluster.id }}}
spec:
  serviceName: swoosh-members
  replicas: {{ $cluster.replicas }}
  ordinals: {start: {{ $cluster.firstOrdinal }}}
  podManagementPolicy: Parallel # a node is ready only once a majority runs
  {{- if eq ($cluster.updateStrategy | default "") "OnDelete" }}
  updateStrategy: {type: OnDelete, rollingUpdate: null}
  {{- else }}
  # Without a partition, a deleted pod that the rollout has not reached returns with the old settings.
  updateStrategy: {type: RollingUpdate, rollingUpdate: {partition: 0}}
  {{- end }}
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  selector: {matchLabels: {app.kubernetes.io/name: swoosh}}
  volumeClaimTemplates:
    - metadata: {name: {{ $cluster.volume }}}
      spec:
        accessModes: [{{ .Values.persistence.accessMode }}]
        resources: {requests: {storage: {{ quote .Values.persistence.size }}}}
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
  template:
    metadata:
      labels: {{ merge (include "swoosh.labels" "swoosh" | fromYaml) .Values.podLabels | toJson }}
      {{- $scraping := dict "prometheus.io/scrape" "true" "prometheus.io/port" "8080" "prometheus.io/scheme" (include "swoosh.scrapeScheme" .) }}
      annotations: {{ mergeOverwrite $scraping .Values.podAnnotations | toJson }}
    spec:
      {{- include "swoosh.pod" . | nindent 6 }}
      {{- pick .Values "nodeSelector" "tolerations" "topologySpreadConstraints" "priorityClassName" | toYaml | nindent 6 }}
      affinity: {{ toJson $affinity }}
      terminationGracePeriodSeconds: {{ add .Values.preStopSeconds 55 }} # to hand the leadership over and finish requests
      containers:
        - name: swoosh
          image: {{ include "swoosh.image" . | quote }}
          {{- include "swoosh.container" . | nindent 10 }}
          command:
            - sh
            - -euc
            - exec env --block-signal=TERM SWOOSH_NODE="$(cat /keys/name)" swoosh serve --config /config/swoosh.toml
          ports:
            - {name: http, containerPort: 8080}
            - {name: members, containerPort: 8180}
          env:
            - name: POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            {{- range $name, $value := $cluster.variables }}
            - {name: {{ $name }}, value: {{ quote $value }}}
            {{- end }}
            {{- include "swoosh.items" .Values.extraEnv | nindent 12 }}
          volumeMounts:
            - {name: {{ $cluster.volume }}, mountPath: /app/data, subPath: node}
            - {name: config, mountPath: /config, readOnly: true}
            # The pods of a StatefulSet share their Secrets, so each mounts only its own files.
            {{- range $cluster.nodeFiles }}
            - {name: keys, mountPath: /keys/{{ . }}, subPathExpr: $(POD).{{ . }}, readOnly: true}
            {{- end }}
            {{- include "swoosh.items" .Values.extraVolumeMounts | nindent 12 }}
          lifecycle: {preStop: {exec: {command: [sleep, {{ quote .Values.preStopSeconds }}]}}}
          # Restart only a process that does not respond. Restarting a node does not help a cluster without a leader.
          startupProbe:
            httpGet: {path: /health/live, port: http, scheme: {{ upper $scheme }}}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 150
          livenessProbe:
            httpGet: {path: /health/live, port: http, scheme: {{ upper $scheme }}}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /health/ready, port: http, scheme: {{ upper $scheme }}}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 2
          resources: {{ toJson .Values.resources }}
      volumes:
        - name: config
          secret: {secretName: {{ $cluster.secrets.config }}, defaultMode: 0440}
        - name: keys
          secret: {secretName: {{ $cluster.secrets.nodes }}, defaultMode: 0440}
        {{- include "swoosh.items" .Values.extraVolumes | nindent 8 }}
