# kustomization.yaml fills in the generation and both specs.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-GENERATION-nsquorum-0
  namespace: nsquorum
  labels: {app.kubernetes.io/name: nsquorum}
  annotations: # pod 0 takes the claim over when it leaves the manifests
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    argocd.argoproj.io/compare-options: IgnoreExtraneous
    kustomize.toolkit.fluxcd.io/prune: disabled
spec: {}
---
# Generation 0 can always be the previous one, also at a new site.
apiVersion: v1
kind: ConfigMap
metadata:
  name: nsquorum-nodes-ran-in-generation-0
  namespace: nsquorum
data:
  asNew: The first number of `generations` must be above 0.
---
# It has no time to live, because self-healing would create it again. A second run would refuse the filled volume.
apiVersion: batch/v1
kind: Job
metadata:
  name: nsquorum-restore-GENERATION
  namespace: nsquorum
  labels: {app.kubernetes.io/name: nsquorum-restore}
spec: {}
