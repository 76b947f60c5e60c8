apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: nsquorum
  namespace: nsquorum
spec:
  selector:
    matchLabels: {app.kubernetes.io/name: nsquorum, app.kubernetes.io/component: headless}
  endpoints:
  - port: http
    interval: 15s
    relabelings:
    # Alerts and dashboard take a job for a cluster.
    - {sourceLabels: [__meta_kubernetes_namespace], targetLabel: job, replacement: nsquorum/$1}
    # A pod keeps its name, but not its address.
    - {sourceLabels: [__meta_kubernetes_pod_name], targetLabel: instance}
