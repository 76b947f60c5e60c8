{{- if .Values.monitoring.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: nsquorum
  namespace: {{ quote .Release.Namespace }}
  {{- with .Values.monitoring.labels }}
  labels: {{ toJson . }}
  {{- end }}
spec:
  selector:
    matchLabels: {app.kubernetes.io/name: nsquorum, app.kubernetes.io/component: headless}
  endpoints:
  - interval: 15s
    {{- if .Values.tls.required }}
    port: https
    scheme: https
    tlsConfig: {serverName: nsquorum, ca: {secret: {name: nsquorum-tls, key: ca.crt}}}
    {{- else }}
    port: http
    {{- end }}
    {{- if .Values.accounts.enabled }}
    authorization: {credentials: {name: nsquorum-metrics, key: token}}
    {{- end }}
    relabelings:
    # Alerts and dashboard take a job for a cluster.
    - {sourceLabels: [__meta_kubernetes_namespace], targetLabel: job, replacement: nsquorum/$1}
    # A pod keeps its name, but not its address.
    - {sourceLabels: [__meta_kubernetes_pod_name], targetLabel: instance}
{{- if .Values.monitoring.alerts }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: nsquorum
  namespace: {{ quote .Release.Namespace }}
  {{- with .Values.monitoring.labels }}
  labels: {{ toJson . }}
  {{- end }}
spec:
  {{- /* A copy of deploy/monitoring/alerts.yaml, so that the chart's folder renders anywhere. */}}
  {{- .Files.Get "files/alerts.yaml" | nindent 2 }}
{{- end }}
{{- end }}
