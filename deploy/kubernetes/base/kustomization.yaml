# What one node and three have in common. Use ../production, ../three or ../one, with `accounts` or `open-clients`.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: nsquorum
resources:
- namespace.yaml
- secret.yaml
- service.yaml
- statefulset.yaml
- poddisruptionbudget.yaml
- networkpolicy.yaml
labels:
- pairs: {app.kubernetes.io/name: nsquorum}
  includeTemplates: true
