{{- $labels := merge (include "swoosh.labels" "swoosh" | fromYaml) .Values.monitoring.labels }}
{{- if .Values.monitoring.podMonitor }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: swoosh
  labels: {{ toJson $labels }}
spec:
  selector: {matchLabels: {app.kubernetes.io/name: swoosh}}
  jobLabel: app.kubernetes.io/name # the alerts expect the job `swoosh`
  podMetricsEndpoints:
    - port: http
      interval: 5s
      scheme: {{ include "swoosh.scrapeScheme" . }}
      {{- if .Values.cluster.scrapeWithTls }}
      tlsConfig: {{ mergeOverwrite (dict "serverName" (first .Values.cluster.tlsNames | default "")) .Values.monitoring.tlsConfig | toJson }}
      {{- end }}
      relabelings: [{sourceLabels: [__meta_kubernetes_pod_name], targetLabel: instance}]
{{- end }}
{{- if .Values.monitoring.prometheusRule }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: swoosh
  labels: {{ toJson $labels }}
spec: {{- .Files.Get "alerts.yml" | nindent 2 }}
{{- end }}
