{{- if .Values.helper.enabled }}
# The helper runs code that agents wrote, and its pod is its only sandbox.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: swoosh-helper
  labels: {{- include "swoosh.labels" "swoosh-helper" | nindent 4 }}
spec:
  replicas: 1
  strategy: {type: Recreate}
  selector: {matchLabels: {app.kubernetes.io/name: swoosh-helper}}
  template:
    metadata:
      labels: {{ merge (include "swoosh.labels" "swoosh-helper" | fromYaml) .Values.helper.podLabels | toJson }}
      annotations: {{ merge (dict "swoosh/cluster-id" .Values.cluster.id) .Values.helper.podAnnotations | toJson }}
    spec:
      {{- include "swoosh.pod" . | nindent 6 }}
      {{- include "swoosh.placement" .Values.helper | nindent 6 }}
      shareProcessNamespace: true # so that the pod's first process reaps what checks leave behind
      containers:
        - name: helper
          image: {{ .Values.helper.image | default (include "swoosh.image" .) | quote }}
          {{- include "swoosh.container" . | nindent 10 }}
          # The files are copied, because git rewrites its credentials, and ssh refuses a key that others can read.
          command:
            - sh
            - -euc
            - |
              find -L /keys -maxdepth 1 -type f -exec install -m 0600 -t "$HOME" {} +
              exec swoosh helper --key helper.pem "$@"
            - helper
          args: {{ toStrings .Values.helper.args | toJson }}
          workingDir: /app/data
          env:
            - {name: SWOOSH_ENDPOINTS, value: {{ quote .Values.cluster.serviceUrl }}}
            - {name: SWOOSH_CLUSTER_ID, value: {{ quote .Values.cluster.id }}}
            - {name: SWOOSH_HELPER_STARTED_BY, value: apply}
            - {name: SWOOSH_SANDBOX, value: "off"}
            - {name: HOME, value: /app/data}
            {{- include "swoosh.items" .Values.helper.extraEnv | nindent 12 }}
          volumeMounts:
            - {name: home, mountPath: /app/data}
            - {name: tmp, mountPath: /tmp}
            - {name: keys, mountPath: /keys, readOnly: true}
            {{- include "swoosh.items" .Values.helper.extraVolumeMounts | nindent 12 }}
          resources: {{ toJson .Values.helper.resources }}
      volumes:
        - {name: home, emptyDir: {}}
        - {name: tmp, emptyDir: {}}
        - name: keys
          secret: {secretName: {{ .Values.cluster.secrets.helper }}, defaultMode: 0440}
        {{- include "swoosh.items" .Values.helper.extraVolumes | nindent 8 }}
{{- end }}
