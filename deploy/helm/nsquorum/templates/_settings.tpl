{{/* The nodes' variables as a map, so that the value `env` can override each. Kubernetes refuses a repeated name. */}}
{{- define "nsquorum.settings" -}}
NSQUORUM_AUDIT_TOPIC: {value: nsquorum-audit}

# Unset until a restore has replaced these volumes. A node then prints the text, and exits.
NSQUORUM_REFUSAL:
  valueFrom:
    configMapKeyRef:
      name: {{ include "nsquorum.replacedName" (.Values.restore).generation }}
      key: refusal
      optional: true

{{- if and (eq (int .Values.replicas) 1) (not (.Values.restore).generation) }}
CLUSTER_SEEDS: {value: "nsquorum-0.nsquorum-headless:4170"}
# Once the cluster has grown, pod 0 on an empty volume must join the others, and not found a second cluster.
NSQUORUM_JOIN: {value: "nsquorum-1.nsquorum-headless:4170,nsquorum-2.nsquorum-headless:4170"}
{{- else }}
# Further pods join these three, so adding a pod restarts no other.
CLUSTER_SEEDS:
  value: nsquorum-0.nsquorum-headless:4170,nsquorum-1.nsquorum-headless:4170,nsquorum-2.nsquorum-headless:4170
{{- end }}

{{- with .Values.holdFeatureLevel }}
NSQUORUM_HOLD_FEATURE_LEVEL: {value: "{{ int . }}"}
{{- end }}

{{- with .Values.eraseWithin }}
NSQUORUM_ERASE_WITHIN: {value: {{ quote . }}}
{{- end }}

# Reused values can have false without anybody having chosen it, so false leaves the node's default.
{{- if .Values.pinSettings }}
NSQUORUM_PIN_SETTINGS: {value: "true"}
{{- end }}

{{- with .Values.unpin }}
NSQUORUM_UNPIN: {value: {{ join "," . | quote }}}
{{- end }}

{{- with (.Values.nodes).consumerDrainSeconds }}
NSQUORUM_CONSUMER_DRAIN: {value: "{{ int . }}s"}
{{- end }}

{{- if (.Values.nodes).stopWaitSeconds }}
# The stop hook has no client certificate.
NSQUORUM_PLAIN_NODE_CHECK: {value: "true"}
{{- end }}

{{- with .Values.clientNetworks }}
NSQUORUM_CLIENT_NETWORKS: {value: {{ join "," . | quote }}}
{{- end }}

{{- if .Values.accounts.enabled }}
NSQUORUM_REQUIRE_ACCOUNTS: {value: "true"}
NSQUORUM_ADMIN_NETWORKS: {value: none}
NSQUORUM_ADMIN_TOKENS_FILE: {value: /etc/nsquorum-accounts/tokens}
{{- else }}
# `kubectl exec` and `port-forward`. Not `cluster`: the address of a deleted pod goes to some other pod.
# Not `local`: Istio's proxy connects from 127.0.0.6, and Linkerd's from the pod's address.
NSQUORUM_ADMIN_NETWORKS: {value: localhost}
NSQUORUM_ADMIN_TOKENS_FILE: {value: /etc/nsquorum/tokens}
{{- end }}

{{- if .Values.tls.enabled }}
NSQUORUM_TLS_CERT: {value: /etc/nsquorum-tls/tls.crt}
NSQUORUM_TLS_KEY: {value: /etc/nsquorum-tls/tls.key}
# Commands in `kubectl exec` call the node by a name in its certificate.
NSQUORUM_SERVER: {value: "https://$(POD_NAME).nsquorum-headless.$(POD_NAMESPACE).svc:4152"}
NSQUORUM_TLS_CA: {value: /etc/nsquorum-tls/ca.crt}
{{- end }}

{{- if .Values.tls.required }}
NSQUORUM_TLS_REQUIRED: {value: "true"}
{{- end }}

{{- if or .Values.tls.enabled .Values.accounts.enabled }}
# For commands in `kubectl exec`, and so for scale-down.
NSQUORUM_TOKEN_FILE: {value: /etc/nsquorum/token}
{{- end }}

{{- if .Values.zones.enabled }}
# Empty where Kubernetes does not copy this label from the machine to the pod.
NSQUORUM_TOPOLOGY_ZONE:
  valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
{{- end }}
{{- end }}

{{/* A node's list `env`. The pod's name and namespace come first, because $(NAME) sees only earlier variables. */}}
{{- define "nsquorum.env" -}}
- name: POD_NAME
  valueFrom: {fieldRef: {fieldPath: metadata.name}}
- name: POD_NAMESPACE
  valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
{{- $settings := include "nsquorum.settings" . | fromYaml }}
{{- range $name, $value := .Values.env }}
  {{- /* toString would write a large number with an exponent. */}}
  {{- $text := kindIs "string" $value | ternary $value (toJson $value) }}
  {{- $_ := set $settings $name (dict "value" $text) }}
{{- end }}
{{- range $name, $source := $settings }}
- name: {{ $name }}
  {{- toYaml $source | nindent 2 }}
{{- end }}
{{- end }}
