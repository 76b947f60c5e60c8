# components/restore-points with a memory limit, because a quota on memory limits refuses pods that have none.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components: [../../components/restore-points]
patches:
- target: {kind: Deployment, name: nsquorum-backup}
  patch: |
    - {op: add, path: /spec/template/spec/containers/0/resources/limits, value: {memory: 1Gi}}
