# For producers, and for consumers that do not use discovery: any node that is ready.
apiVersion: v1
kind: Service
metadata:
  name: nsquorum
  namespace: {{ quote .Release.Namespace }}
  labels: {app.kubernetes.io/name: nsquorum}
spec:
  selector: {app.kubernetes.io/name: nsquorum}
  ports:
  - {name: tcp, port: 4150}
  - {name: http, port: 4151}
  {{- if .Values.tls.enabled }}
  - {name: https, port: 4152}
  {{- end }}
---
# For consumers and nsqadmin, in the place of nsqlookupd. A node that is not ready can still answer lookups,
# so DNS lists all nodes, and clients try them in turn.
apiVersion: v1
kind: Service
metadata:
  name: nsquorum-lookup
  namespace: {{ quote .Release.Namespace }}
  labels: {app.kubernetes.io/name: nsquorum}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: nsquorum}
  ports:
  - {name: lookup, port: 4161}
---
# Gives each pod its name, nsquorum-0.nsquorum-headless. Nodes must find each other before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: nsquorum-headless
  namespace: {{ quote .Release.Namespace }}
  labels: {app.kubernetes.io/name: nsquorum, app.kubernetes.io/component: headless}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: nsquorum}
  ports:
  - {name: tcp, port: 4150}
  - {name: http, port: 4151}
  - {name: lookup, port: 4161}
  - {name: peers, port: 4170}
  {{- if .Values.tls.enabled }}
  - {name: https, port: 4152}
  {{- end }}
{{- if (.Values.externalService).enabled }}
---
# For clients outside Kubernetes, which cannot resolve the names that discovery returns.
apiVersion: v1
kind: Service
metadata:
  name: nsquorum-external
  namespace: {{ quote .Release.Namespace }}
  labels: {app.kubernetes.io/name: nsquorum}
  {{- with .Values.externalService.annotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  type: {{ .Values.externalService.type | default "LoadBalancer" }}
  {{- with .Values.externalService.sourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  selector: {app.kubernetes.io/name: nsquorum}
  ports:
  - {name: tcp, port: 4150}
  - {name: http, port: 4151}
  {{- if .Values.tls.enabled }}
  - {name: https, port: 4152}
  {{- end }}
{{- end }}
