{{/* How the values `nodes` and `jobs` change pods. With --reuse-values both may be missing. */}}

{{/* Changes the map `base` by the map `patch`. values.yaml has the rules. */}}
{{- define "nsquorum.merge" }}
  {{- $base := .base }}
  {{- $namedLists := list "containers" "initContainers" "env" "ports" "volumes" "volumeMounts" "imagePullSecrets" }}
  {{- range $key, $new := .patch }}
    {{- if kindIs "invalid" $new }}
      {{- $_ := unset $base $key }}
    {{- else if and (kindIs "map" $new) (kindIs "map" (get $base $key)) }}
      {{- include "nsquorum.merge" (dict "base" (get $base $key) "patch" $new) }}
    {{- else if and (kindIs "slice" $new) (has $key $namedLists) }}
      {{- range $new }}
        {{- include "nsquorum.mergeItem" (dict "base" $base "key" $key "item" .) }}
      {{- end }}
    {{- else }}
      {{- $_ := set $base $key $new }}
    {{- end }}
  {{- end }}
{{- end }}

{{/* Merges `item` into the item of its name in the list `key` of `base`, or adds it. */}}
{{- define "nsquorum.mergeItem" }}
  {{- $items := get .base .key | default list }}
  {{- $field := get (dict "volumeMounts" "mountPath" "ports" "containerPort") .key | default "name" }}
  {{- $isNew := true }}
  {{- range $items }}
    {{- if eq (toString (get . $field)) (toString (get $.item $field)) }}
      {{- include "nsquorum.merge" (dict "base" . "patch" $.item) }}
      {{- $isNew = false }}
    {{- end }}
  {{- end }}
  {{- $isOfOtherPod := and (has .key (list "containers" "initContainers")) (not .item.image) }}
  {{- if and $isNew (not $isOfOtherPod) }}
    {{- $_ := set .base .key (append $items .item) }}
  {{- end }}
{{- end }}

{{/* The pod template `base` after `patch`, as YAML. */}}
{{- define "nsquorum.patched" }}
  {{- $patch := .patch | default dict | deepCopy }}
  {{- if hasKey (dig "metadata" "labels" dict $patch) "app.kubernetes.io/name" }}
    {{- fail "A podTemplate cannot set the label app.kubernetes.io/name: Services and policies select by it." }}
  {{- end }}
  {{- include "nsquorum.merge" (dict "base" .base "patch" $patch) }}
  {{- toYaml .base }}
{{- end }}

{{/* In both, `pod` names the template that renders the pod, and `root` is its context. */}}
{{- define "nsquorum.nodeTemplate" }}
  {{- $pod := include .pod .root | fromYaml }}
  {{- include "nsquorum.patched" (dict "base" $pod "patch" (.root.Values.nodes).podTemplate) }}
{{- end }}

{{- define "nsquorum.jobTemplate" }}
  {{- $pod := include .pod .root | fromYaml }}
  {{- $jobs := .root.Values.jobs | default dict }}
  {{- range concat ($pod.spec.initContainers | default list) $pod.spec.containers }}
    {{- include "nsquorum.merge" (dict "base" .resources "patch" ($jobs.resources | default dict | deepCopy)) }}
  {{- end }}
  {{- include "nsquorum.patched" (dict "base" $pod "patch" $jobs.podTemplate) }}
{{- end }}
