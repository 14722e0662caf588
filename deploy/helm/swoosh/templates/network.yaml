# The one address for callers. It sends each connection to a node that is ready.
apiVersion: v1
kind: Service
metadata:
  name: swoosh
  labels: {{- include "swoosh.labels" "swoosh" | nindent 4 }}
  annotations: {{ toJson .Values.service.annotations }}
spec:
  {{- with .Values.service.type }}
  type: {{ . }}
  {{- end }}
  selector: {app.kubernetes.io/name: swoosh}
  ports: [{name: http, port: 8080, targetPort: http}]
---
# Gives each node the DNS name by which the others reach it, even before it is ready.
apiVersion: v1
kind: Service
metadata:
  name: swoosh-members
  labels: {{- include "swoosh.labels" "swoosh" | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: swoosh}
  ports:
    - {name: http, port: 8080, targetPort: http}
    - {name: members, port: 8180, targetPort: members}
{{- if .Values.networkPolicy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: swoosh
  labels: {{- include "swoosh.labels" "swoosh" | nindent 4 }}
spec:
  podSelector: {matchLabels: {app.kubernetes.io/name: swoosh}}
  policyTypes: [Ingress{{ if .Values.networkPolicy.egress }}, Egress{{ end }}]
  ingress:
    - ports: [{port: http}]
      {{- with .Values.networkPolicy.from }}
      from:
        - podSelector: {matchLabels: {app.kubernetes.io/part-of: swoosh}}
        {{- toYaml . | nindent 8 }}
      {{- end }}
    - ports: [{port: members}]
      from: [{podSelector: {matchLabels: {app.kubernetes.io/name: swoosh}}}]
  {{- with .Values.networkPolicy.egress }}
  egress:
    - to: [{podSelector: {matchLabels: {app.kubernetes.io/name: swoosh}}}]
    - ports: [{port: 53, protocol: UDP}, {port: 53, protocol: TCP}]
    {{- toYaml . | nindent 4 }}
  {{- end }}
{{- end }}
