{{- define "nsquorum.backupPod" -}}
metadata:
  # Not the nodes' label, which the Services and the disruption budget select.
  labels: {app.kubernetes.io/name: nsquorum-backup}
spec:
  restartPolicy: Never
  {{- include "nsquorum.pod" . | nindent 2 }}
  initContainers: # the image has no shell to run two commands
  - name: backup
    args:
    - backup
    {{- include "nsquorum.backupFlags" . | nindent 4 }}
    env:
    {{- include "nsquorum.backupEnv" . | nindent 4 }}
    {{- include "nsquorum.backupContainer" . | nindent 4 }}
    {{- include "nsquorum.clientMounts" . | nindent 4 }}
  containers:
  - name: verify
    args:
    - verify
    - $(BACKUPS)
    {{- include "nsquorum.encryptionFlag" . | nindent 4 }}
    {{- include "nsquorum.backupContainer" . | nindent 4 }}
  volumes:
  {{- include "nsquorum.backupVolumes" . | nindent 2 }}
  {{- include "nsquorum.clientVolumes" . | nindent 2 }}
{{- end }}

{{- if .Values.backup.enabled }}
# Defaults. A Secret of the same name overrides them, and can add the variables for S3.
apiVersion: v1
kind: ConfigMap
metadata:
  name: nsquorum-backup
  namespace: {{ quote .Release.Namespace }}
data:
  BACKUPS: {{ .Values.backup.bucket | default "/backups/nsquorum" | quote }}
  KEEP: {{ int .Values.backup.keep | quote }}
  {{- if .Values.restorePoints.enabled }}
  EVERY: {{ quote .Values.restorePoints.every }}
  {{- end }}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: nsquorum-backup
  namespace: {{ quote .Release.Namespace }}
spec:
  {{- if .Values.restorePoints.enabled }}
  suspend: true # the Deployment makes the daily backup, and holds the volume
  {{- else if (.Values.restore).enabled }}
  suspend: true # no node runs
  {{- end }}
  schedule: {{ quote .Values.backup.schedule }}
  timeZone: Etc/UTC
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 1
      activeDeadlineSeconds: 82800 # a Job that hangs must not hold up the next night's
      template:
        {{- include "nsquorum.jobTemplate" (dict "root" . "pod" "nsquorum.backupPod") | nindent 8 }}
---
# Never runs by itself: it is the template for `kubectl create job --from`. It refuses a volume that is not empty.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: nsquorum-restore
  namespace: {{ quote .Release.Namespace }}
spec:
  suspend: true
  schedule: "@yearly"
  jobTemplate:
    spec:
      backoffLimit: 0
      template:
        {{- include "nsquorum.jobTemplate" (dict "root" . "pod" "nsquorum.restorePod") | nindent 8 }}
{{- end }}
