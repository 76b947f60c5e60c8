{{- /*
Once the nodes of a restore run, each earlier generation has a ConfigMap that stops its nodes: see _settings.tpl.
The revision that only begins a restore has none, so that a failed restore can be given up.
A rollback runs only the old manifests, so the guard must be an object that the restored generation leaves behind.
*/}}
{{- if not (.Values.restore).enabled }}
{{- range $generation := until (int (.Values.restore).generation) }}
{{- $name := include "nsquorum.replacedName" $generation }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {app.kubernetes.io/name: nsquorum-replaced}
  annotations: # it outlives a rollback
    {{- /*
    A release must not own it: Helm 3 cannot roll back to a revision with a kept object that the present one lacks, and
    no release of another name could be installed. Argo CD would delete a hook for a moment in each sync.
    */}}
    {{- if include "nsquorum.seesKubernetes" $ }}
    helm.sh/hook: pre-install,pre-upgrade,post-rollback
    {{- end }}
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    argocd.argoproj.io/compare-options: IgnoreExtraneous
data:
  refusal: >-
    A restore has replaced this volume, which lacks all messages published since.
    To go forward, delete the StatefulSet nsquorum and apply the newest generation again.
    To recover, name claims on which the nodes last ran, and raise the generation.
    If no restore has run, or to use this volume anyway, delete the ConfigMap {{ $name }}
{{- end }}
{{- end }}
