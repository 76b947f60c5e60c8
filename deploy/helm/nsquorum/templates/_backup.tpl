{{/* What the containers that make, verify and restore backups have in common. It ends within the list of mounts. */}}
{{- define "nsquorum.backupContainer" -}}
{{ include "nsquorum.container" . }}
envFrom: [{configMapRef: {name: nsquorum-backup}}, {secretRef: {name: nsquorum-backup, optional: true}}]
resources: {requests: {cpu: 100m, memory: 512Mi}}
volumeMounts:
- {name: backups, mountPath: /backups}
- {name: tmp, mountPath: /tmp}
{{- include "nsquorum.encryptionMount" . | nindent 0 }}
{{- end }}

{{- define "nsquorum.backupVolumes" -}}
{{- if .Values.backup.bucket -}}
- {name: backups, emptyDir: {}}
{{- else -}}
- {name: backups, persistentVolumeClaim: {claimName: nsquorum-backup}}
{{- end }}
- {name: tmp, emptyDir: {}}
{{- include "nsquorum.encryptionVolume" . | nindent 0 }}
{{- end }}

{{/* The flags of `nsquorum backup`. It prefers pod 0, because only the same node's unchanged files are skipped. */}}
{{- define "nsquorum.backupFlags" -}}
- --to=$(BACKUPS)
- --keep=$(KEEP)
- --token-file=/etc/nsquorum/token
- --server=$(SCHEME)://nsquorum-0.nsquorum-headless.$(POD_NAMESPACE).svc:$(PORT)
- --server=$(SCHEME)://nsquorum:$(PORT)
{{- include "nsquorum.encryptionFlag" . | nindent 0 }}
{{- end }}

{{- define "nsquorum.backupEnv" -}}
- name: POD_NAMESPACE
  valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
{{- if .Values.tls.enabled }}
- {name: SCHEME, value: https}
- {name: PORT, value: "4152"}
- {name: NSQUORUM_TLS_CA, value: /etc/nsquorum-tls/ca.crt}
{{- else }}
- {name: SCHEME, value: http}
- {name: PORT, value: "4151"}
{{- end }}
{{- end }}
