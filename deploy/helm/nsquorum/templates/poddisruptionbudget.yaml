# Drains take one node at a time: two of three are a majority.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: nsquorum
  namespace: {{ quote .Release.Namespace }}
  labels: {app.kubernetes.io/name: nsquorum}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: nsquorum}
