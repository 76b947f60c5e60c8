# Leaves out the nodes and the backups, and runs a Job that restores the newest backup to a new volume of pod 0.
# List it last; it needs ../backup. When the Job is complete, list ../restored in its place.
# If it fails with 3, the volume is filled, but lacks what the Job's log names.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources: [job.yaml]
components: [../restored]
patches:
# Only a new StatefulSet can have other claims. Unlike `$patch: delete`, this mark lets your own patches find it.
- target: {kind: StatefulSet|Deployment, name: nsquorum|nsquorum-backup}
  patch: |
    apiVersion: apps/v1
    kind: StatefulSet
    metadata:
      name: nsquorum
      annotations: {config.kubernetes.io/local-config: "true"}
- target: {kind: Job, name: nsquorum-topics}
  patch: |
    apiVersion: batch/v1
    kind: Job
    metadata:
      name: nsquorum-topics
      annotations: {config.kubernetes.io/local-config: "true"}
# Until the new nodes run, a failed restore can be given up.
- target: {kind: ConfigMap, labelSelector: app.kubernetes.io/name=nsquorum-replaced}
  patch: |
    apiVersion: v1
    kind: ConfigMap
    metadata:
      name: nsquorum-replaced
      annotations: {config.kubernetes.io/local-config: "true"}
- target: {kind: CronJob, name: nsquorum-backup}
  patch: |
    - {op: add, path: /spec/suspend, value: true}
# The Job waits for a machine without a node, because pod 0 will need the machine of the new volume.
- target: {kind: CronJob, name: nsquorum-restore}
  patch: |
    - op: add
      path: /spec/jobTemplate/spec/template/spec/affinity
      value:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
          - topologyKey: kubernetes.io/hostname
            labelSelector:
              matchLabels: {app.kubernetes.io/name: nsquorum}
# ../restored stops the nodes of the previous generation only, so the Job checks both numbers. It fails if the new
# generation has run, or the previous one is already replaced. It does not start unless the previous one has run.
- target: {kind: CronJob, name: nsquorum-restore}
  patch: |
    apiVersion: batch/v1
    kind: CronJob
    metadata:
      name: nsquorum-restore
    spec:
      jobTemplate:
        spec:
          template:
            spec:
              containers:
              - name: restore
                env:
                - name: NSQUORUM_REFUSAL_NEW
                  valueFrom:
                    configMapKeyRef: {name: nsquorum-nodes-ran-in-generation-GENERATION, key: asNew, optional: true}
                - name: NSQUORUM_REFUSAL_OLD
                  valueFrom:
                    configMapKeyRef: {name: nsquorum-replaced-data-PREVIOUS, key: asPrevious, optional: true}
                - name: PREVIOUS_HAS_RUN
                  valueFrom:
                    configMapKeyRef: {name: nsquorum-nodes-ran-in-generation-PREVIOUS, key: asNew}
replacements:
- source: {kind: ConfigMap, name: settings, fieldPath: data.generations, options: {delimiter: ",", index: 0}}
  targets:
  - select: {kind: CronJob, name: nsquorum-restore}
    fieldPaths:
    - spec.jobTemplate.spec.template.spec.containers.0.env.[name=NSQUORUM_REFUSAL_NEW].valueFrom.configMapKeyRef.name
    options: {delimiter: "-", index: 5}
- source: {kind: ConfigMap, name: settings, fieldPath: data.generations, options: {delimiter: ",", index: 1}}
  targets:
  - select: {kind: CronJob, name: nsquorum-restore}
    fieldPaths:
    - spec.jobTemplate.spec.template.spec.containers.0.env.[name=NSQUORUM_REFUSAL_OLD].valueFrom.configMapKeyRef.name
    options: {delimiter: "-", index: 3}
  - select: {kind: CronJob, name: nsquorum-restore}
    fieldPaths:
    - spec.jobTemplate.spec.template.spec.containers.0.env.[name=PREVIOUS_HAS_RUN].valueFrom.configMapKeyRef.name
    options: {delimiter: "-", index: 5}
- source: {kind: CronJob, name: nsquorum-restore, fieldPath: spec.jobTemplate.spec}
  targets:
  - select: {kind: Job, labelSelector: app.kubernetes.io/name=nsquorum-restore}
    fieldPaths: [spec]
- source: {kind: StatefulSet, name: nsquorum, fieldPath: spec.volumeClaimTemplates.0.spec}
  targets:
  - select: {kind: PersistentVolumeClaim, name: data-GENERATION-nsquorum-0}
    fieldPaths: [spec]
- source: {kind: ConfigMap, name: settings, fieldPath: data.generations, options: {delimiter: ",", index: 0}}
  targets:
  - select: {kind: PersistentVolumeClaim, name: data-GENERATION-nsquorum-0}
    fieldPaths: [metadata.name]
    options: {delimiter: "-", index: 1}
  - select: {kind: Job, labelSelector: app.kubernetes.io/name=nsquorum-restore}
    fieldPaths: [metadata.name]
    options: {delimiter: "-", index: 2}
