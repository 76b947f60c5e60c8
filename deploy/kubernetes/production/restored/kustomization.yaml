# Runs the nodes on the volumes of a restore. List it last, and keep it. `generations` in ../../settings/settings.env
# has two numbers, such as 2,1. The first names the claims, such as data-2-nsquorum-0. The second is the generation that
# ran before, whose nodes no longer start.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources: [replaced.yaml, ran.yaml]
patches:
- target: {kind: StatefulSet, name: nsquorum}
  patch: |
    - {op: replace, path: /spec/volumeClaimTemplates/0/metadata/name, value: data-GENERATION}
    # If the restore has failed, the nodes wait and do not found an empty cluster.
    - {op: test, path: /spec/template/spec/containers/0/args/3, value: --cluster-seeds=$(CLUSTER_SEEDS)}
    - {op: replace, path: /spec/template/spec/containers/0/args/3, value: --join=$(CLUSTER_SEEDS)}
- target: {kind: CronJob, name: nsquorum-restore}
  patch: |
    - op: replace
      path: /spec/jobTemplate/spec/template/spec/volumes/1/persistentVolumeClaim/claimName
      value: data-GENERATION-nsquorum-0
replacements:
- source: {kind: ConfigMap, name: settings, fieldPath: data.generations, options: {delimiter: ",", index: 0}}
  targets:
  - select: {kind: StatefulSet, name: nsquorum}
    fieldPaths: [spec.volumeClaimTemplates.0.metadata.name]
    options: {delimiter: "-", index: 1}
  - select: {kind: CronJob, name: nsquorum-restore}
    fieldPaths: ["spec.jobTemplate.spec.template.spec.volumes.[name=data].persistentVolumeClaim.claimName"]
    options: {delimiter: "-", index: 1}
  - select: {kind: StatefulSet, name: nsquorum}
    fieldPaths:
    - spec.template.spec.containers.[name=nsquorum].env.[name=NSQUORUM_REFUSAL].valueFrom.configMapKeyRef.name
    options: {delimiter: "-", index: 3} # past the end of nsquorum-replaced-data, so the number is appended
  - select: {kind: ConfigMap, name: nsquorum-nodes-ran-in-generation-GENERATION}
    fieldPaths: [metadata.name]
    options: {delimiter: "-", index: 5}
- source: {kind: ConfigMap, name: settings, fieldPath: data.generations, options: {delimiter: ",", index: 1}}
  targets:
  - select: {kind: ConfigMap, name: nsquorum-replaced-data-PREVIOUS}
    fieldPaths: [data.refusal, data.asPrevious, metadata.name]
    options: {delimiter: "-", index: 3}
- source: {kind: StatefulSet, name: nsquorum, fieldPath: spec.volumeClaimTemplates.0.metadata.name}
  targets:
  - select: {kind: StatefulSet, name: nsquorum}
    fieldPaths: ["spec.template.spec.containers.[name=nsquorum].volumeMounts.[mountPath=/data].name"]
