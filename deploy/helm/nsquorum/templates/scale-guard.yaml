{{- if .Values.scaleGuard.enabled }}
# Refuses fewer pods also where the chart's own checks do not run: in `helm rollback`, Argo CD and kubectl.
# Both objects are cluster-wide, so their names include the namespace.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: nsquorum-scale-guard-{{ .Release.Namespace }}
spec:
  matchConstraints:
    resourceRules:
    - apiGroups: [apps]
      apiVersions: [v1]
      operations: [UPDATE]
      resources: [statefulsets, statefulsets/scale]
      resourceNames: [nsquorum]
  variables:
  - {name: wanted, expression: "object.spec.?replicas.orValue(0)"}
  - {name: mark, expression: "object.metadata.?annotations[?'nsquorum/scaled-down'].orValue('')"}
  - {name: oldMark, expression: "oldObject.metadata.?annotations[?'nsquorum/scaled-down'].orValue('')"}
  validations:
  # Zero stops the whole cluster, which is never a side effect. A restore by hand needs it.
  - expression: >-
      variables.wanted == 0 || variables.wanted >= oldObject.spec.?replicas.orValue(0)
      || !(variables.mark in ['', variables.oldMark])
    message: >-
      fewer pods can leave topics without a majority: use deploy/kubernetes/scale-down,
      or write the present number of replicas into your configuration
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: nsquorum-scale-guard-{{ .Release.Namespace }}
spec:
  policyName: nsquorum-scale-guard-{{ .Release.Namespace }}
  validationActions: [Deny]
  matchResources:
    namespaceSelector:
      matchLabels: {kubernetes.io/metadata.name: {{ quote .Release.Namespace }}}
{{- end }}
