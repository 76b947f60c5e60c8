# Three nodes with safeguards for production. Create the namespace first: `kubectl delete -k` leaves it, and the claims.
# The folders here are components. List one in place of the folder of the same name in ../components.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [../three]
patches:
- patch: |
    apiVersion: v1
    kind: Namespace
    metadata:
      name: nsquorum
    $patch: delete
- target: {kind: StatefulSet, name: nsquorum}
  patch: |
    # With one pod down, a rollout waits for it instead of stopping a second one.
    - op: replace
      path: /spec/template/spec/containers/0/lifecycle/preStop
      value: {exec: {command: [nsquorum, node, check, --wait=600s, "--server=127.0.0.1:4151"]}}
    - {op: replace, path: /spec/template/spec/terminationGracePeriodSeconds, value: 660}
    # Consumers leave a node that is cut off, and the Service sends them to another.
    - op: add
      path: /spec/template/spec/containers/0/env/-
      value: {name: NSQUORUM_CLOSE_CONSUMERS_AFTER, value: 10s}
    # Unset until a restore has replaced these volumes. A node then prints the text, and exits.
    - op: add
      path: /spec/template/spec/containers/0/env/-
      value:
        name: NSQUORUM_REFUSAL
        valueFrom: {configMapKeyRef: {name: nsquorum-replaced-data, key: refusal, optional: true}}
    # The stop hook has no client certificate.
    - op: add
      path: /spec/template/spec/containers/0/env/-
      value: {name: NSQUORUM_PLAIN_NODE_CHECK, value: "true"}
