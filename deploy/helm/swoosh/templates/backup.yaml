{{- if .Values.backup.enabled }}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: swoosh-backup
  labels: {{- include "swoosh.labels" "swoosh-backup" | nindent 4 }}
spec:
  schedule: {{ quote .Values.backup.schedule }}
  timeZone: {{ quote .Values.backup.timeZone }}
  concurrencyPolicy: Forbid
  successfulJobsHistoryLimit: 1
  jobTemplate:
    spec:
      activeDeadlineSeconds: 21600 # a job that is stuck must not hold up the next night's
      template:
        metadata:
          labels: {{ merge (include "swoosh.labels" "swoosh-backup" | fromYaml) .Values.backup.podLabels | toJson }}
          annotations: {{ toJson .Values.backup.podAnnotations }}
        spec:
          {{- include "swoosh.pod" . | nindent 10 }}
          {{- include "swoosh.placement" .Values.backup | nindent 10 }}
          restartPolicy: Never # the job tries again in a new pod, and the failed one keeps its log
          containers:
            - name: backup
              image: {{ include "swoosh.image" . | quote }}
              {{- include "swoosh.container" . | nindent 14 }}
              args: [snapshot, save, /backups/{{ .Values.cluster.id }}/, --keep, {{ quote .Values.backup.keep }}, --key, /keys/backup.pem]
              env:
                - {name: SWOOSH_ENDPOINTS, value: {{ quote .Values.cluster.serviceUrl }}}
                - {name: SWOOSH_CLUSTER_ID, value: {{ quote .Values.cluster.id }}}
              volumeMounts:
                - {name: backups, mountPath: /backups}
                - {name: keys, mountPath: /keys, readOnly: true}
              resources: {{ toJson .Values.backup.resources }}
          volumes:
            - name: backups
              persistentVolumeClaim: {claimName: {{ include "swoosh.backupClaim" . }}}
            - name: keys
              secret: {secretName: {{ .Values.cluster.secrets.backup }}, defaultMode: 0440}
{{- if not .Values.backup.persistence.existingClaim }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: swoosh-backups
  labels: {{- include "swoosh.labels" "swoosh-backup" | nindent 4 }}
  annotations: {helm.sh/resource-policy: keep}
spec:
  accessModes: [ReadWriteOnce]
  resources: {requests: {storage: {{ quote .Values.backup.persistence.size }}}}
  {{- with .Values.backup.persistence.storageClass }}
  storageClassName: {{ quote . }}
  {{- end }}
{{- end }}
{{- end }}
