# Keeps the data at the previous release's feature level, so that you can go back to that release.
# List it when you change the image, and remove it to finish the upgrade.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
- target: {kind: StatefulSet, name: nsquorum}
  patch: |
    - {op: add, path: /spec/template/spec/containers/0/env/-, value: {name: NSQUORUM_HOLD_FEATURE_LEVEL, value: "17"}}
