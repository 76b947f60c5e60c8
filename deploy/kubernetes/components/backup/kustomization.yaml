# A verified backup every night, and the template of a Job that restores it.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources: [storage.yaml, backup.yaml, restore.yaml]
# The Jobs run with the image, user and restrictions of the nodes.
replacements:
- source: {kind: StatefulSet, name: nsquorum, fieldPath: "spec.template.spec.containers.[name=nsquorum].image"}
  targets:
  - select: {kind: CronJob, name: nsquorum-backup}
    fieldPaths:
    - spec.jobTemplate.spec.template.spec.initContainers.0.image
    - spec.jobTemplate.spec.template.spec.containers.0.image
  - select: {kind: CronJob, name: nsquorum-restore}
    fieldPaths: [spec.jobTemplate.spec.template.spec.containers.0.image]
- source:
    {kind: StatefulSet, name: nsquorum, fieldPath: "spec.template.spec.containers.[name=nsquorum].securityContext"}
  targets:
  - select: {kind: CronJob, name: nsquorum-backup}
    fieldPaths:
    - spec.jobTemplate.spec.template.spec.initContainers.0.securityContext
    - spec.jobTemplate.spec.template.spec.containers.0.securityContext
  - select: {kind: CronJob, name: nsquorum-restore}
    fieldPaths: [spec.jobTemplate.spec.template.spec.containers.0.securityContext]
- source: {kind: StatefulSet, name: nsquorum, fieldPath: spec.template.spec.securityContext}
  targets:
  - select: {kind: CronJob, name: nsquorum-backup}
    fieldPaths: [spec.jobTemplate.spec.template.spec.securityContext]
  - select: {kind: CronJob, name: nsquorum-restore}
    fieldPaths: [spec.jobTemplate.spec.template.spec.securityContext]
- source: {kind: StatefulSet, name: nsquorum, fieldPath: spec.volumeClaimTemplates.0.spec}
  targets:
  - select: {kind: PersistentVolumeClaim, name: nsquorum-backup}
    fieldPaths: [spec]
