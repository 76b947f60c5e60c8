# Everybody who reaches the pods may publish and consume. Without this component or ../accounts, the nodes exit with 2.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
- target: {kind: StatefulSet, name: nsquorum}
  patch: |
    - {op: add, path: /spec/template/spec/containers/0/env/-, value: {name: NSQUORUM_CLIENT_NETWORKS, value: all}}
