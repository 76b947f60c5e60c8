# components/backup without its claim: create the claim nsquorum-backup yourself, so that `kubectl delete -k` leaves it.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components: [../../components/backup]
patches:
- patch: |
    apiVersion: v1
    kind: PersistentVolumeClaim
    metadata:
      name: nsquorum-backup
      namespace: nsquorum
    $patch: delete
# A quota on memory limits refuses pods that have none.
- target: {kind: CronJob, name: nsquorum-backup|nsquorum-restore}
  patch: |
    - {op: add, path: /spec/jobTemplate/spec/template/spec/containers/0/resources/limits, value: {memory: 1Gi}}
- target: {kind: CronJob, name: nsquorum-backup}
  patch: |
    - {op: add, path: /spec/jobTemplate/spec/template/spec/initContainers/0/resources/limits, value: {memory: 1Gi}}
