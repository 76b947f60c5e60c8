{{- /*
A restore is a Job and not an init container, so a restarting pod never repeats it. It fills a claim with a new name,
because values cannot delete the old claims. Kubernetes cannot change a StatefulSet's claims, so the first step removes
the StatefulSet, and the second creates it again.
*/ -}}
{{- define "nsquorum.restorePod" -}}
{{- $restore := (.Values.restore).enabled | default false | ternary .Values.restore dict -}}
metadata:
  labels: {app.kubernetes.io/name: nsquorum-restore}
spec:
  restartPolicy: Never
  {{- include "nsquorum.pod" . | nindent 2 }}
  {{- if $restore.enabled }}
  # Pod 0 will need the machine of the new volume.
  {{- include "nsquorum.awayFromNodes" . | nindent 2 }}
  {{- end }}
  containers:
  - name: restore
    args:
    - restore
    - {{ printf "--from=%s" ($restore.from | default "$(BACKUPS)") | quote }}
    - --data-path=/data
    - --peer-broadcast-address=nsquorum-0.nsquorum-headless:4170
    {{- if $restore.from }}
    - --accept-partial # who names a backup has chosen what it has
    {{- end }}
    {{- include "nsquorum.encryptionFlag" . | nindent 4 }}
    {{- range $restore.flags }}
    - {{ quote . }}
    {{- end }}
    {{- include "nsquorum.backupContainer" . | nindent 4 }}
    - {name: data, mountPath: /data}
  volumes:
  {{- include "nsquorum.backupVolumes" . | nindent 2 }}
  - {name: data, persistentVolumeClaim: {claimName: {{ include "nsquorum.dataVolume" . }}-nsquorum-0}}
{{- end }}

{{- define "nsquorum.recoverPod" -}}
metadata:
  labels: {app.kubernetes.io/name: nsquorum-restore}
spec:
  restartPolicy: Never
  {{- include "nsquorum.pod" . | nindent 2 }}
  # So the Job waits until the surviving node has stopped.
  {{- include "nsquorum.awayFromNodes" . | nindent 2 }}
  containers:
  - name: recover
    args:
    - recover
    {{- range .Values.restore.survivors }}
    - --data-path=/survivors/{{ . }}
    {{- end }}
    - --into=/data
    - --yes # the survivors are only read
    {{- include "nsquorum.encryptionFlag" . | nindent 4 }}
    {{- range .Values.restore.flags }}
    - {{ quote . }}
    {{- end }}
    {{- include "nsquorum.container" . | nindent 4 }}
    # Stops the Job if a restore has replaced the survivors. `recover` itself refuses a mix of generations.
    {{- with first .Values.restore.survivors }}
    env:
    - name: NSQUORUM_REFUSAL
      valueFrom:
        configMapKeyRef: {name: {{ include "nsquorum.replacedNameOfClaim" . }}, key: refusal, optional: true}
    {{- end }}
    resources: {requests: {cpu: 100m, memory: 512Mi}}
    volumeMounts:
    - {name: data, mountPath: /data}
    - {name: tmp, mountPath: /tmp}
    {{- range .Values.restore.survivors }}
    - {name: {{ . }}, mountPath: /survivors/{{ . }}}
    {{- end }}
    {{- include "nsquorum.encryptionMount" . | nindent 4 }}
  volumes:
  - {name: data, persistentVolumeClaim: {claimName: {{ include "nsquorum.dataVolume" . }}-nsquorum-0}}
  - {name: tmp, emptyDir: {}}
  {{- range .Values.restore.survivors }}
  - {name: {{ . }}, persistentVolumeClaim: {claimName: {{ . }}}}
  {{- end }}
  {{- include "nsquorum.encryptionVolume" . | nindent 2 }}
{{- end }}

{{- if (.Values.restore).enabled }}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ include "nsquorum.dataVolume" . }}-nsquorum-0
  namespace: {{ quote .Release.Namespace }}
  labels: {app.kubernetes.io/name: nsquorum}
  annotations: # pod 0 takes the claim over when it leaves the release
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    argocd.argoproj.io/compare-options: IgnoreExtraneous
spec:
  accessModes: [ReadWriteOnce]
  storageClassName: {{ quote .Values.storage.className }}
  resources:
    requests: {storage: {{ quote .Values.storage.size }}}

{{- $template := empty .Values.restore.survivors | ternary "nsquorum.restorePod" "nsquorum.recoverPod" }}
{{- $pod := include "nsquorum.jobTemplate" (dict "root" . "pod" $template) }}
---
# It has no time to live, because self-healing would create it again. A second run would refuse the filled volume.
apiVersion: batch/v1
kind: Job
metadata:
  name: nsquorum-restore-{{ sha256sum $pod | trunc 8 }} # a Job cannot be changed, so another pod needs another name
  namespace: {{ quote .Release.Namespace }}
  labels: {app.kubernetes.io/name: nsquorum-restore}
spec:
  backoffLimit: 0 # after a partial restore, a second pod would only say that the volume is not empty
  template:
    {{- $pod | nindent 4 }}
{{- end }}
