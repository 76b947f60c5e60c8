{{- include "nsquorum.checkValues" . }}
{{- include "nsquorum.checkStatefulSet" . }}
{{- include "nsquorum.checkClaims" . }}
{{- if and .Release.IsUpgrade (include "nsquorum.seesKubernetes" .) }}
  {{- include "nsquorum.checkSecrets" . }}
{{- end }}
