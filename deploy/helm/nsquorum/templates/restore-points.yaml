{{- define "nsquorum.restorePointsPod" -}}
metadata:
  # The NetworkPolicy admits this name.
  labels: {app.kubernetes.io/name: nsquorum-backup, app.kubernetes.io/component: restore-points}
  annotations: # a pod reads the ConfigMap only at its start, so a change must replace the pod
    nsquorum/settings: "keep={{ int .Values.backup.keep }} every={{ .Values.restorePoints.every }}"
spec:
  {{- include "nsquorum.pod" . | nindent 2 }}
  containers:
  - name: backup
    args:
    - backup
    - --follow
    - --every=$(EVERY)
    {{- include "nsquorum.backupFlags" . | nindent 4 }}
    env:
    {{- include "nsquorum.backupEnv" . | nindent 4 }}
    {{- include "nsquorum.backupContainer" . | nindent 4 }}
    {{- include "nsquorum.clientMounts" . | nindent 4 }}
  volumes:
  {{- include "nsquorum.backupVolumes" . | nindent 2 }}
  {{- include "nsquorum.clientVolumes" . | nindent 2 }}
{{- end }}

{{- if and .Values.restorePoints.enabled (not (.Values.restore).enabled) }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: nsquorum-backup
  namespace: {{ quote .Release.Namespace }}
spec:
  # No `replicas`, so that an upgrade does not start it in the middle of a restore.
  strategy: {type: Recreate} # only one machine can mount the volume
  selector:
    matchLabels: {app.kubernetes.io/name: nsquorum-backup, app.kubernetes.io/component: restore-points}
  template:
    {{- include "nsquorum.jobTemplate" (dict "root" . "pod" "nsquorum.restorePointsPod") | nindent 4 }}
{{- end }}
