# ../restoring after a lost majority: the Job runs `recover`, and reads no backup. `survivor` in
# ../../settings/settings.env names the claim that is left, such as data-nsquorum-2.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components: [../restoring]
patches:
# The survivor takes the place of the backups' volume, and is only read. The flag of components/encryption stays.
- target: {kind: Job, labelSelector: app.kubernetes.io/name=nsquorum-restore}
  patch: |
    - {op: replace, path: /spec/template/spec/containers/0/name, value: recover}
    - {op: replace, path: /spec/template/spec/containers/0/args/0, value: recover}
    - {op: replace, path: /spec/template/spec/containers/0/args/1, value: --data-path=/survivor}
    - {op: replace, path: /spec/template/spec/containers/0/args/2, value: --into=/data}
    - {op: replace, path: /spec/template/spec/containers/0/args/3, value: --yes}
    - op: replace
      path: /spec/template/spec/containers/0/volumeMounts/0
      value: {name: survivor, mountPath: /survivor}
    - op: replace
      path: /spec/template/spec/volumes/0
      value: {name: survivor, persistentVolumeClaim: {claimName: ""}}
    # Stops the Job if a restore has replaced the survivor.
    - op: add
      path: /spec/template/spec/containers/0/env/-
      value:
        name: NSQUORUM_REFUSAL_CLAIM
        valueFrom: {configMapKeyRef: {name: nsquorum-replaced-VOLUME, key: refusal, optional: true}}
replacements:
- source: {kind: ConfigMap, name: settings, fieldPath: data.survivor}
  targets:
  - select: {kind: Job, labelSelector: app.kubernetes.io/name=nsquorum-restore}
    fieldPaths: ["spec.template.spec.volumes.[name=survivor].persistentVolumeClaim.claimName"]
- source: {kind: ConfigMap, name: settings, fieldPath: data.survivor, options: {delimiter: -nsquorum-, index: 0}}
  targets:
  - select: {kind: Job, labelSelector: app.kubernetes.io/name=nsquorum-restore}
    fieldPaths:
    - spec.template.spec.containers.0.env.[name=NSQUORUM_REFUSAL_CLAIM].valueFrom.configMapKeyRef.name
    options: {delimiter: "-", index: 2}
