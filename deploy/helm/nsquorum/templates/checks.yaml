{{- include "nsquorum.checkValues" . }}
{{- include "nsquorum.checkStatefulSet" . }}
{{- if not (.Values.restore).enabled }}
  {{- include "nsquorum.checkSizes" . }}
{{- end }}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace "nsquorum" }}
  {{- include "nsquorum.checkPins" (dict "root" $ "running" .spec.template) }}
{{- end }}
{{- include "nsquorum.checkClients" . }}
{{- include "nsquorum.checkClaims" . }}
{{- include "nsquorum.checkGeneration" . }}
{{- include "nsquorum.checkReplaced" . }}
{{- include "nsquorum.checkSurvivors" . }}
{{- if and (.Values.restore).generation (not .Values.restore.enabled) }}
  {{- if not (lookup "apps/v1" "StatefulSet" .Release.Namespace "nsquorum") }}
    {{- $jobs := (lookup "batch/v1" "Job" .Release.Namespace "").items }}
    {{- include "nsquorum.checkRestoreJob" (dict "root" . "jobs" $jobs) }}
  {{- end }}
{{- end }}
{{- if and .Release.IsUpgrade (include "nsquorum.seesKubernetes" .) }}
  {{- include "nsquorum.checkSecrets" . }}
{{- end }}
