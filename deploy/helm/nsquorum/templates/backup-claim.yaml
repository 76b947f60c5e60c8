{{- define "nsquorum.claimPod" -}}
metadata:
  labels: {app.kubernetes.io/name: nsquorum-claim}
spec:
  restartPolicy: Never
  {{- include "nsquorum.pod" . | nindent 2 }}
  containers:
  - name: claim
    args: [--version]
    {{- include "nsquorum.container" . | nindent 4 }}
    resources: {requests: {cpu: 10m, memory: 64Mi}, limits: {memory: 64Mi}}
    volumeMounts: [{name: backups, mountPath: /backups}]
  volumes: [{name: backups, persistentVolumeClaim: {claimName: nsquorum-backup}}]
{{- end }}

{{- if and .Values.backup.enabled (not .Values.backup.bucket) }}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: nsquorum-backup
  namespace: {{ quote .Release.Namespace }}
  annotations: # the backups outlive the release, and the value backup.enabled
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
spec:
  accessModes: [ReadWriteOnce]
  storageClassName: {{ .Values.backup.storage.className | default .Values.storage.className | quote }}
  resources:
    requests: {storage: {{ .Values.backup.storage.size | default .Values.storage.size | quote }}}

{{- $claim := lookup "v1" "PersistentVolumeClaim" .Release.Namespace "nsquorum-backup" }}
{{- if not (or .Values.restorePoints.enabled (eq (dig "status" "phase" "" $claim) "Bound")) }}
{{- $pod := include "nsquorum.jobTemplate" (dict "root" . "pod" "nsquorum.claimPod") }}
---
# With WaitForFirstConsumer a claim is pending until a pod uses it, and `helm --wait` would wait for the first backup.
apiVersion: batch/v1
kind: Job
metadata:
  name: nsquorum-claim-{{ sha256sum $pod | trunc 8 }} # a Job cannot be changed, so another pod needs another name
  namespace: {{ quote .Release.Namespace }}
spec:
  backoffLimit: 3
  template:
    {{- $pod | nindent 4 }}
{{- end }}
{{- end }}
