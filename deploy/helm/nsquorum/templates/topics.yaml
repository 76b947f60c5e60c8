{{- define "nsquorum.topicsPod" -}}
metadata:
  # Not the nodes' label, which the Services and the disruption budget select.
  labels: {app.kubernetes.io/name: nsquorum-topics}
spec:
  restartPolicy: Never
  {{- include "nsquorum.pod" . | nindent 2 }}
  initContainers: # the Job may be created together with the nodes
  - name: wait
    args: [status, --wait=5m, --token-file=/etc/nsquorum/token]
    {{- include "nsquorum.topicsContainer" . | nindent 4 }}
  containers:
  - name: apply
    args: [apply, /topics/topics.toml, --reason=Job nsquorum-topics, --token-file=/etc/nsquorum/token]
    {{- include "nsquorum.topicsContainer" . | nindent 4 }}
    - {name: topics, mountPath: /topics, readOnly: true}
  volumes:
  - {name: topics, configMap: {name: nsquorum-topics}}
  {{- include "nsquorum.clientVolumes" . | nindent 2 }}
{{- end }}

{{- /* What the Job's two containers have in common. It ends within the list of mounts. */}}
{{- define "nsquorum.topicsContainer" -}}
{{ include "nsquorum.container" . }}
env:
{{- if .Values.tls.enabled }}
- {name: NSQUORUM_SERVER, value: "https://nsquorum:4152"}
- {name: NSQUORUM_TLS_CA, value: /etc/nsquorum-tls/ca.crt}
{{- else }}
- {name: NSQUORUM_SERVER, value: "http://nsquorum:4151"}
{{- end }}
resources: {requests: {cpu: 10m, memory: 64Mi}}
volumeMounts:
{{ include "nsquorum.clientMounts" . }}
{{- end }}

{{- if and .Values.topics (not (.Values.restore).enabled) }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: nsquorum-topics
  namespace: {{ quote .Release.Namespace }}
data:
  topics.toml: {{ toJson .Values.topics }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: nsquorum-topics
  namespace: {{ quote .Release.Namespace }}
  annotations: # a Job cannot be changed, so Helm replaces it
    helm.sh/hook: post-install,post-upgrade
    helm.sh/hook-delete-policy: before-hook-creation
spec:
  backoffLimit: 3
  ttlSecondsAfterFinished: 600 # Helm deletes no hook when it uninstalls
  template:
    {{- include "nsquorum.jobTemplate" (dict "root" . "pod" "nsquorum.topicsPod") | nindent 4 }}
{{- end }}
