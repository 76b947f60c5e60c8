apiVersion: v1
kind: Namespace
metadata:
  name: nsquorum
  labels:
    pod-security.kubernetes.io/enforce: restricted
  annotations: # deleting it deletes the volumes, the backups and the keys
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    kustomize.toolkit.fluxcd.io/prune: disabled
