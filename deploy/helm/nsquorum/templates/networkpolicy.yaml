# Only nodes reach the peer port.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: nsquorum
  namespace: {{ quote .Release.Namespace }}
  labels: {app.kubernetes.io/name: nsquorum}
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: nsquorum}
  policyTypes: [Ingress]
  ingress:
  - ports: [{port: 4150}, {port: 4151}, {port: 4152}, {port: 4160}, {port: 4161}]
    {{- with .Values.networkPolicy.clients }}
    from: {{ toJson . }}
    {{- end }}
  - from:
    - podSelector:
        matchLabels: {app.kubernetes.io/name: nsquorum}
  - from:
    - podSelector:
        matchLabels: {app.kubernetes.io/name: nsquorum-backup}
    - podSelector:
        matchLabels: {app.kubernetes.io/name: nsquorum-topics}
    ports: [{port: 4151}, {port: 4152}]
