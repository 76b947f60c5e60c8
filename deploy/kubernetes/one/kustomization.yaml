# One node: it survives crashes and power cuts, not the loss of its volume.
# It names no number of replicas, so that `kubectl apply` does not undo `kubectl scale`.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [../base]
components: [../settings]
patches:
# Once the cluster has grown, pod 0 on an empty volume must join the others, and not found a second cluster.
- target: {kind: StatefulSet, name: nsquorum}
  patch: |
    - op: add
      path: /spec/template/spec/containers/0/env/-
      value: {name: NSQUORUM_JOIN, value: "nsquorum-1.nsquorum-headless:4170,nsquorum-2.nsquorum-headless:4170"}
