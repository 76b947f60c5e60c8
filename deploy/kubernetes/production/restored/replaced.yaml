# Each ConfigMap stops the nodes of an earlier generation, by a variable that the production overlay gives them.
# kustomization.yaml fills in the number. Only the Job of ../restoring reads nsquorum-replaced-data-0, because the
# volumes of generation 0 are named `data`.
apiVersion: v1
kind: ConfigMap
metadata:
  name: nsquorum-replaced-data-PREVIOUS
  namespace: nsquorum
  labels: {app.kubernetes.io/name: nsquorum-replaced}
  annotations: # it outlives a revert
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    argocd.argoproj.io/compare-options: IgnoreExtraneous
    kustomize.toolkit.fluxcd.io/prune: disabled
data:
  refusal: >-
    A restore has replaced this volume, which lacks all messages published since.
    To go forward, delete the StatefulSet nsquorum and apply the newest generation again.
    To recover, name claims on which the nodes last ran, and raise the generation.
    If no restore has run, or to use this volume anyway, delete the ConfigMap nsquorum-replaced-data-PREVIOUS
  asPrevious: >-
    The second number of `generations` names a generation that an earlier restore has replaced.
    Write a new, higher number, and then the generation that you last applied with `restored`.
    If the second number is right, first delete the ConfigMap nsquorum-replaced-data-PREVIOUS
---
# Every restore has this one, because at a new site generation 0 would found an empty cluster.
apiVersion: v1
kind: ConfigMap
metadata:
  name: nsquorum-replaced-data
  namespace: nsquorum
  labels: {app.kubernetes.io/name: nsquorum-replaced}
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    argocd.argoproj.io/compare-options: IgnoreExtraneous
    kustomize.toolkit.fluxcd.io/prune: disabled
data:
  refusal: >-
    A restore has replaced this volume, which lacks all messages published since.
    To go forward, delete the StatefulSet nsquorum and apply the newest generation again.
    To recover, name claims on which the nodes last ran, and raise the generation.
    If no restore has run, or to use this volume anyway, delete the ConfigMap nsquorum-replaced-data
