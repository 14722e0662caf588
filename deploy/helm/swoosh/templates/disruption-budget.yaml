apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: swoosh
  labels: {{- include "swoosh.labels" "swoosh" | nindent 4 }}
spec:
  maxUnavailable: 1
  selector: {matchLabels: {app.kubernetes.io/name: swoosh}}
