# Says that this generation has been used. The Job of the next restore checks `generations` against it.
apiVersion: v1
kind: ConfigMap
metadata:
  name: nsquorum-nodes-ran-in-generation-GENERATION
  namespace: nsquorum
  labels: {app.kubernetes.io/name: nsquorum-replaced}
  annotations: # it outlives the commit that begins the next restore
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    argocd.argoproj.io/compare-options: IgnoreExtraneous
    kustomize.toolkit.fluxcd.io/prune: disabled
data:
  asNew: >-
    The first number of `generations` names a generation that has been used.
    Write a new, higher number, and then the generation that you last applied with `restored`.
