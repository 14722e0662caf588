{{/* .Values.cluster comes from `swoosh prepare`. It names Secrets and their files, and never has their content. */}}

{{- define "swoosh.labels" -}}
app.kubernetes.io/name: {{ . }}
app.kubernetes.io/part-of: swoosh
{{- end }}

{{- define "swoosh.image" -}}
{{ .Values.image.repository }}:{{ .Values.image.tag }}
{{- end }}

{{- define "swoosh.scrapeScheme" -}}
{{ ternary "https" "http" .Values.cluster.scrapeWithTls }}
{{- end }}

{{- define "swoosh.scheme" -}}
{{ ternary "https" "http" .Values.cluster.tls }}
{{- end }}

{{- define "swoosh.backupClaim" -}}
{{ .Values.backup.persistence.existingClaim | default "swoosh-backups" }}
{{- end }}

{{/* What all pods have in common. */}}
{{- define "swoosh.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false # their variables begin with SWOOSH_, like those of the configuration
imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
securityContext: {{ toJson .Values.podSecurityContext }}
{{- end }}

{{- define "swoosh.container" -}}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{- define "swoosh.placement" -}}
{{ pick . "nodeSelector" "tolerations" "affinity" | toYaml }}
{{- end }}

{{/* Continues a list with the given items. */}}
{{- define "swoosh.items" -}}
{{ with . }}{{ toYaml . }}{{ end }}
{{- end }}
