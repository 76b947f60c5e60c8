# components/topics with memory limits, because a quota on memory limits refuses pods that have none.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components: [../../components/topics]
patches:
- target: {kind: Job, name: nsquorum-topics}
  patch: |
    - {op: add, path: /spec/template/spec/initContainers/0/resources/limits, value: {memory: 1Gi}}
    - {op: add, path: /spec/template/spec/containers/0/resources/limits, value: {memory: 1Gi}}
