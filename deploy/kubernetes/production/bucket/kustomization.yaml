# Backups go to `bucket` of ../../settings/settings.env, such as s3://BUCKET/PREFIX, and need no claim. The pods need
# room for one backup on their machine's disk. List it after ../backup and ../restore-points.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
- target: {kind: CronJob, name: nsquorum-backup|nsquorum-restore}
  patch: |
    - {op: replace, path: /spec/jobTemplate/spec/template/spec/volumes/0, value: {name: backups, emptyDir: {}}}
- target: {kind: Deployment, name: nsquorum-backup}
  patch: |
    - {op: replace, path: /spec/template/spec/volumes/0, value: {name: backups, emptyDir: {}}}
replacements:
- source: {kind: ConfigMap, name: settings, fieldPath: data.bucket}
  targets:
  - select: {kind: ConfigMap, name: nsquorum-backup}
    fieldPaths: [data.BACKUPS]
