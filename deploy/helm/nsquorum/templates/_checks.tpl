{{/* Refusals that the schema cannot express, or cannot explain. */}}

{{/* Fails with a message, which is given as a list of its lines. */}}
{{- define "nsquorum.refuse" }}
  {{- fail (printf "\n\n%s" (join "\n" .)) }}
{{- end }}

{{- define "nsquorum.checkValues" }}
  {{- $_ := required "Set image.repository to where you pushed the image of nsquorum." .Values.image.repository }}
  {{- $_ := required "Set storage.className; `kubectl get storageclass` lists the classes." .Values.storage.className }}
  {{- $_ := required "Set storage.size to the size of each node's volume, such as 100Gi." .Values.storage.size }}
  {{- if eq (int .Values.replicas) 2 }}
    {{- fail "Set replicas to 1, or to at least 3: two nodes stop while either is down." }}
  {{- end }}
  {{- if and .Values.tls.required (not .Values.tls.enabled) }}
    {{- fail "tls.required needs tls.enabled." }}
  {{- end }}
  {{- if and .Values.restorePoints.enabled (not .Values.backup.enabled) }}
    {{- fail "restorePoints.enabled needs backup.enabled, for its claim and its restore Job." }}
  {{- end }}
  {{- if (.Values.restore).enabled }}
    {{- if not .Values.restore.generation }}
      {{- fail "restore.enabled needs new volumes: raise restore.generation." }}
    {{- end }}
    {{- if not (or .Values.backup.enabled .Values.restore.survivors) }}
      {{- fail "restore.enabled needs backup.enabled, or restore.survivors." }}
    {{- end }}
  {{- else if or (.Values.restore).from (.Values.restore).flags (.Values.restore).survivors }}
    {{- include "nsquorum.refuse" (list
      "Empty restore.from, restore.flags and restore.survivors, or the next restore would use them too:"
      `  --set-json 'restore.from="",restore.flags=[],restore.survivors=[]'`) }}
  {{- end }}
{{- end }}

{{/*
Not empty if `lookup` reaches Kubernetes, which it does not in `helm template` and Argo CD. Every namespace has this
ConfigMap. Only a namespace that Helm has yet to create needs the second lookup, and its cluster-wide right.
*/}}
{{- define "nsquorum.seesKubernetes" }}
  {{- if lookup "v1" "ConfigMap" .Release.Namespace "kube-root-ca.crt" }}yes
  {{- else if lookup "v1" "Namespace" "" "kube-system" }}yes
  {{- end }}
{{- end }}

{{/* How many pods it takes to use all of the nodes' claims that exist. */}}
{{- define "nsquorum.podsWithClaims" }}
  {{- $pods := 0 }}
  {{- $prefix := printf "%s-nsquorum-" (include "nsquorum.dataVolume" .) }}
  {{- range (lookup "v1" "PersistentVolumeClaim" .Release.Namespace "").items }}
    {{- if regexMatch (printf "^%s[0-9]+$" $prefix) .metadata.name }}
      {{- $pods = trimPrefix $prefix .metadata.name | atoi | add1 | max $pods }}
    {{- end }}
  {{- end }}
  {{- $pods }}
{{- end }}

{{/* A size in Gi. Kubernetes stores 1024Gi as 1Ti. */}}
{{- define "nsquorum.gibibytes" }}
  {{- if hasSuffix "Ti" . }}{{ trimSuffix "Ti" . | atoi | mul 1024 }}{{ else }}{{ trimSuffix "Gi" . }}{{ end }}
{{- end }}

{{- define "nsquorum.checkStatefulSet" }}
  {{- with lookup "apps/v1" "StatefulSet" .Release.Namespace "nsquorum" }}
    {{- $owner := dig "metadata" "annotations" "meta.helm.sh/release-name" $.Release.Name . }}
    {{- if ne $owner $.Release.Name }}
      {{- include "nsquorum.refuse" (list
        (printf "The namespace %s already holds the release %s of nsquorum." $.Release.Namespace $owner)
        "Install each cluster into a namespace of its own.") }}
    {{- end }}

    {{- $volume := (first .spec.volumeClaimTemplates).metadata.name }}
    {{- $generation := trimPrefix "data" $volume | trimPrefix "-" | atoi }}
    {{- $wanted := int ($.Values.restore).generation }}
    {{- if and ($.Values.restore).enabled (le $wanted $generation) }}
      {{- include "nsquorum.refuse" (list
        (printf "The nodes already run on the volumes of generation %d." $generation)
        "To keep them, set restore.enabled=false."
        (printf "To restore to new volumes, raise restore.generation to %d." (add1 $generation))) }}
    {{- else if and (not ($.Values.restore).enabled) (ne $wanted $generation) }}
      {{- include "nsquorum.refuse" (list
        (printf "restore.generation is %d, but the nodes run on the volumes of generation %d." $wanted $generation)
        "Keep that number. To restore, raise it and set restore.enabled.") }}
    {{- end }}

    {{- if ($.Values.restore).enabled }}
      {{- range $.Values.restore.survivors }}
        {{- if not (hasPrefix (printf "%s-nsquorum-" $volume) .) }}
          {{- include "nsquorum.refuse" (list
            (printf "restore.survivors names %s, but the nodes run on the claims %s-nsquorum-*." . $volume)
            "An older claim lacks all messages since. Name the present claims, or none to restore a backup."
            "If you do want that claim, first delete the StatefulSet nsquorum.") }}
        {{- end }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}

{{/* A restore makes a new StatefulSet, which may have fewer pods and other storage. */}}
{{- define "nsquorum.checkSizes" }}
  {{- with lookup "apps/v1" "StatefulSet" .Release.Namespace "nsquorum" }}
    {{- if lt (int $.Values.replicas) (int .spec.replicas) }}
      {{- include "nsquorum.refuse" (list
        (printf "replicas is %d, but there are %d pods." (int $.Values.replicas) (int .spec.replicas))
        "Fewer pods can leave topics without a majority. Raise replicas, or first run:"
        (printf "  deploy/kubernetes/scale-down %d --namespace %s" (int $.Values.replicas) $.Release.Namespace)) }}
    {{- end }}

    {{- $claim := (first .spec.volumeClaimTemplates).spec }}
    {{- $size := $claim.resources.requests.storage }}
    {{- $sameSize := eq (include "nsquorum.gibibytes" $size) (include "nsquorum.gibibytes" $.Values.storage.size) }}
    {{- if not (and $sameSize (eq $claim.storageClassName $.Values.storage.className)) }}
      {{- include "nsquorum.refuse" (list
        (printf "Kubernetes cannot change a StatefulSet's storage, which is %s of %s." $size $claim.storageClassName)
        "Keep these values, or follow \"Enlarging volumes\" in docs/operating/kubernetes.md.") }}
    {{- end }}
  {{- end }}
{{- end }}

{{/* The settings that a pod template turns on, as JSON: each value by the name of its flag. */}}
{{- define "nsquorum.settingsOfPod" }}
  {{- $settings := dict }}
  {{- range .spec.containers }}
    {{- if eq .name "nsquorum" }}
      {{- range .env }}
        {{- if or .valueFrom (not (has (.value | default "") (list "" "false" "0"))) }}
          {{- $_ := set $settings (trimPrefix "NSQUORUM_" .name | lower | replace "_" "-") (.value | default "") }}
        {{- end }}
      {{- end }}
      {{- range .args }}
        {{- $flag := trimPrefix "--" . | splitn "=" 2 }}
        {{- $_ := set $settings $flag._0 ($flag._1 | default "") }}
      {{- end }}
    {{- end }}
  {{- end }}
  {{- toJson $settings }}
{{- end }}

{{/* The nodes would exit without this choice. It reads the pod, because `env` and a podTemplate can make it too. */}}
{{- define "nsquorum.checkClients" }}
  {{- $pod := include "nsquorum.nodeTemplate" (dict "root" . "pod" "nsquorum.nodePod") | fromYaml }}
  {{- $settings := include "nsquorum.settingsOfPod" $pod | fromJson }}
  {{- $verifies := eq (get $settings "tls-client-auth-policy") "require-verify" }}
  {{- if not (or $verifies (pick $settings "client-networks" "require-accounts" "auth-http-address")) }}
    {{- include "nsquorum.refuse" (list
      "Say who may publish and consume. Add one of these:"
      "  --set accounts.enabled=true              only clients with a token"
      "  --set 'clientNetworks={10.244.0.0/16}'   everybody in these networks, which must include Prometheus"
      "  --set 'clientNetworks={all}'             everybody who reaches the pods"
      "If the cluster already has clients without tokens, choose clientNetworks.") }}
  {{- end }}
{{- end }}

{{/*
`running` is the pod template of the present StatefulSet. This notices a setting that is gone. Whether another value is
weaker is left to the nodes. It assumes pins also where they are turned off, because stored pins stay.
*/}}
{{- define "nsquorum.checkPins" }}
  {{- $pod := include "nsquorum.nodeTemplate" (dict "root" .root "pod" "nsquorum.nodePod") | fromYaml }}
  {{- $old := include "nsquorum.settingsOfPod" .running | fromJson }}
  {{- $new := include "nsquorum.settingsOfPod" $pod | fromJson }}
  {{- $unpinned := concat (get $old "unpin" | splitList ",") (get $new "unpin" | splitList ",") }}
  {{- $pinned := list "require-accounts" "auth-http-address" "tls-required" "tls-client-auth-policy" "audit-topic"
    "encryption-key-file" "erase-within" }}
  {{- if hasKey $old "pin-settings" }}
    {{- $pinned = concat $pinned (list "max-msg-size" "max-body-size" "max-req-timeout" "max-msg-timeout") }}
  {{- end }}
  {{- $dropped := list }}
  {{- range $pinned }}
    {{- if and (hasKey $old .) (not (hasKey $new .)) (not (has . $unpinned)) }}
      {{- $dropped = append $dropped . }}
    {{- end }}
  {{- end }}
  {{- if $dropped }}
    {{- include "nsquorum.refuse" (list
      (printf "These values drop settings that the cluster has pinned: %s." (join ", " $dropped))
      "To keep them, upgrade with --reset-then-reuse-values. To drop them on purpose, add:"
      (printf "  --set 'unpin={%s}'" (join "," $dropped))) }}
  {{- end }}
{{- end }}

{{/* The claims also tell the number of nodes when there is no StatefulSet, as after `helm uninstall`. */}}
{{- define "nsquorum.checkClaims" }}
  {{- $pods := include "nsquorum.podsWithClaims" . | atoi }}
  {{- if lt (int .Values.replicas) $pods }}
    {{- $last := printf "%s-nsquorum-%d" (include "nsquorum.dataVolume" .) (sub $pods 1) }}
    {{- include "nsquorum.refuse" (list
      (printf "replicas is %d, but the claim %s exists." (int .Values.replicas) $last)
      "Its node may still hold topics."
      (printf "Set replicas to %d. Afterwards deploy/kubernetes/scale-down can remove nodes." $pods)) }}
  {{- end }}
{{- end }}

{{/* Without a StatefulSet, only the claims tell that these values would start the cluster from before a restore. */}}
{{- define "nsquorum.checkGeneration" }}
  {{- range (lookup "v1" "PersistentVolumeClaim" .Release.Namespace "").items }}
    {{- if and (regexMatch "^data-[0-9]+-nsquorum-[0-9]+$" .metadata.name) (not .metadata.deletionTimestamp) }}
      {{- $generation := index (splitList "-" .metadata.name) 1 | atoi }}
      {{- if gt $generation (int ($.Values.restore).generation) }}
        {{- include "nsquorum.refuse" (list
          (printf "The claim %s is of a later restore than these values." .metadata.name)
          (printf "Set restore.generation to %d. If a rollback has put the pods on older claims," $generation)
          "first delete the StatefulSet nsquorum."
          "To give that restore up, with all messages published to it, delete its claims.") }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}

{{/* The ConfigMaps of a restore outlive its claims, and would stop the nodes of a new installation too. */}}
{{- define "nsquorum.checkReplaced" }}
  {{- $name := include "nsquorum.replacedName" (.Values.restore).generation }}
  {{- if lookup "v1" "ConfigMap" .Release.Namespace $name }}
    {{- include "nsquorum.refuse" (list
      (printf "A restore has replaced the volumes of generation %d." (int (.Values.restore).generation))
      "Set restore.generation to that of the newest restore."
      (printf "To use these volumes anyway, delete the ConfigMap %s." $name)) }}
  {{- end }}
{{- end }}

{{/*
`jobs` are the namespace's Jobs. A restore that lacks something fails, but leaves a volume on which a node would start.
*/}}
{{- define "nsquorum.checkRestoreJob" }}
  {{- $claim := printf "%s-nsquorum-0" (include "nsquorum.dataVolume" .root) }}
  {{- range $job := .jobs }}
    {{- $isRestore := eq (dig "metadata" "labels" "app.kubernetes.io/name" "" $job) "nsquorum-restore" }}
    {{- if and $isRestore (not (dig "status" "succeeded" 0 $job)) }}
      {{- range $job.spec.template.spec.volumes }}
        {{- if and (eq .name "data") (eq (dig "persistentVolumeClaim" "claimName" "" .) $claim) }}
          {{- include "nsquorum.refuse" (list
            (printf "The Job %s has not succeeded, so the claim %s may lack messages." $job.metadata.name $claim)
            "If it still runs, wait. Otherwise read its log. To restore again, raise restore.generation."
            "To start the nodes on what the claim has, first delete the Job.") }}
        {{- end }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}

{{/* checkStatefulSet cannot tell old claims after a first attempt at a restore, which has removed the StatefulSet. */}}
{{- define "nsquorum.checkSurvivors" }}
  {{- range (.Values.restore).survivors }}
    {{- $name := include "nsquorum.replacedNameOfClaim" . }}
    {{- if lookup "v1" "ConfigMap" $.Release.Namespace $name }}
      {{- include "nsquorum.refuse" (list
        (printf "restore.survivors names %s, which a restore has replaced. It lacks all messages published since." .)
        "Name the claims on which the nodes last ran, or none to restore a backup."
        (printf "To use that claim anyway, delete the ConfigMap %s." $name)) }}
    {{- end }}
  {{- end }}
{{- end }}

{{/* An upgrade must not stop a node whose next pod cannot start. */}}
{{- define "nsquorum.checkSecrets" }}
  {{- $needed := dict "nsquorum" (list "secret" "token") }}
  {{- if .Values.secret.acceptOther }}
    {{- $_ := set $needed "nsquorum" (append $needed.nsquorum "other-secret") }}
  {{- end }}
  {{- if .Values.accounts.enabled }}
    {{- $_ := set $needed "nsquorum-accounts" (list "tokens") }}
  {{- else }}
    {{- $_ := set $needed "nsquorum" (append $needed.nsquorum "tokens") }}
  {{- end }}
  {{- if .Values.tls.enabled }}
    {{- $_ := set $needed "nsquorum-tls" (list "tls.crt" "tls.key" "ca.crt") }}
  {{- end }}
  {{- if .Values.encryption.enabled }}
    {{- $_ := set $needed "nsquorum-encryption" (list "keys") }}
  {{- end }}
  {{- range $name, $keys := $needed }}
    {{- $secret := lookup "v1" "Secret" $.Release.Namespace $name }}
    {{- range $keys }}
      {{- if not (dig "data" . "" $secret) }}
        {{- fail (printf "These values need a Secret %s with the key %s. Create it, then upgrade." $name .) }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}
