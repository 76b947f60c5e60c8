# Defaults. A Secret of the same name overrides them, and can add the variables for S3.
apiVersion: v1
kind: ConfigMap
metadata:
  name: nsquorum-backup
  namespace: nsquorum
data:
  BACKUPS: /backups/nsquorum
  KEEP: "7"
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: nsquorum-backup
  namespace: nsquorum
  annotations: # the backups outlive these manifests
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    kustomize.toolkit.fluxcd.io/prune: disabled
spec: {} # as the nodes' volumes
