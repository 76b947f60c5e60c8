{{- /*
The Secrets are hooks of the install, and no part of the release. So no upgrade, rollback or uninstall touches them,
and a rollback cannot bring back a revoked token. A hook replaces an object of its name, so each is rendered only if
Kubernetes has said that there is none.
*/}}
{{- if and .Values.secret.create .Release.IsInstall }}
  {{- if not (include "nsquorum.seesKubernetes" .) }}
    {{- include "nsquorum.refuse" (list
      "Helm cannot look into Kubernetes here, so each rendering would replace the cluster's secret."
      "Set secret.create=false, and create the Secret nsquorum: see \"Your own Secret\" in"
      "docs/reference/kubernetes.md. For a dry run, use --dry-run=server.") }}
  {{- end }}

  {{- $secret := lookup "v1" "Secret" .Release.Namespace "nsquorum" }}
  {{- $accounts := lookup "v1" "Secret" .Release.Namespace "nsquorum-accounts" }}
  {{- $tokens := dig "data" "tokens" "" $secret | b64dec }}

  {{- if not $secret }}
    {{- if include "nsquorum.podsWithClaims" . | atoi }}
      {{- include "nsquorum.refuse" (list
        "The volumes of an earlier cluster are here, but its Secret nsquorum is missing."
        "Create that Secret again to keep the data, or delete the claims data-* to start empty.") }}
    {{- end }}
    {{- if and .Values.accounts.enabled $accounts }}
      {{- include "nsquorum.refuse" (list
        "The Secret nsquorum-accounts exists, so it would lack the line of a generated operator's token."
        "Create the Secret nsquorum too: see \"Your own Secret\" in docs/reference/kubernetes.md.") }}
    {{- end }}
    {{- $token := randBytes 32 | sha256sum }}
    {{- $tokens = printf "operator operator %s\n" (sha256sum $token) }}
---
apiVersion: v1
kind: Secret
metadata:
  name: nsquorum
  namespace: {{ quote .Release.Namespace }}
  labels: {app.kubernetes.io/name: nsquorum}
  annotations: {helm.sh/hook: pre-install}
data:
  secret: {{ randBytes 32 | sha256sum | b64enc }}
  token: {{ b64enc $token }}
  tokens: {{ b64enc $tokens }}
  {{- end }}

  {{- if and .Values.accounts.enabled (not $accounts) }}
---
apiVersion: v1
kind: Secret
metadata:
  name: nsquorum-accounts
  namespace: {{ quote .Release.Namespace }}
  annotations: {helm.sh/hook: pre-install}
data:
  tokens: {{ required "The Secret nsquorum lacks the key tokens, with the operator's line." $tokens | b64enc }}
  {{- end }}
{{- end }}
