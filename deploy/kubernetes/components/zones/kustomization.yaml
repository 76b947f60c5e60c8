# Spreads the pods evenly over at least three zones.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
- target: {kind: StatefulSet, name: nsquorum}
  patch: |
    - op: add
      path: /spec/template/spec/topologySpreadConstraints
      value:
      - topologyKey: topology.kubernetes.io/zone
        maxSkew: 1
        minDomains: 3
        whenUnsatisfiable: DoNotSchedule
        labelSelector:
          matchLabels: {app.kubernetes.io/name: nsquorum}
    # Empty where Kubernetes does not copy this label from the machine to the pod.
    - op: add
      path: /spec/template/spec/containers/0/env/-
      value:
        name: NSQUORUM_TOPOLOGY_ZONE
        valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
