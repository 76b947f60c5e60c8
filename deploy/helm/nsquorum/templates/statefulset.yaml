{{- define "nsquorum.nodePod" -}}
{{- /*
Kubernetes stops a container as soon as its hook ends, even with an error. So the stop hook asks 127.0.0.1, which needs
no DNS. The node answers it on the plain port even if it requires TLS: see _settings.tpl.

A pod that a pin refuses keeps its port open, so the liveness probe leaves it voting. It answers the hook as a starting
node, which ends the hook without a wait.
*/ -}}
metadata:
  labels: {app.kubernetes.io/name: nsquorum}
  {{- with .Values.podAnnotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  {{- include "nsquorum.pod" . | nindent 2 }}
  {{- with .Values.priorityClassName }}
  priorityClassName: {{ quote . }}
  {{- end }}
  {{- $drain := (.Values.nodes).consumerDrainSeconds | default 30 }}
  # The stop hook, the consumers' drain, and the stop itself.
  terminationGracePeriodSeconds: {{ add (.Values.nodes).stopWaitSeconds $drain 30 }}
  # A machine that dies takes one node along, not two.
  {{- include "nsquorum.awayFromNodes" . | nindent 2 }}
  {{- if .Values.zones.enabled }}
  topologySpreadConstraints:
  - topologyKey: topology.kubernetes.io/zone
    maxSkew: 1
    minDomains: 3
    whenUnsatisfiable: DoNotSchedule
    labelSelector:
      matchLabels: {app.kubernetes.io/name: nsquorum}
  {{- end }}
  containers:
  - name: nsquorum
    {{- include "nsquorum.container" . | nindent 4 }}
    args:
    - serve
    - --data-path=/data
    # What discovery tells clients; they may be in other namespaces.
    - --broadcast-address=$(POD_NAME).nsquorum-headless.$(POD_NAMESPACE).svc
    {{- if (.Values.restore).generation }}
    - --join=$(CLUSTER_SEEDS) # if the restore has failed, the nodes wait and do not found an empty cluster
    {{- else }}
    - --cluster-seeds=$(CLUSTER_SEEDS)
    {{- end }}
    - --peer-broadcast-address=$(POD_NAME).nsquorum-headless:4170
    - --cluster-secret-file=/etc/nsquorum/secret
    {{- include "nsquorum.encryptionFlag" . | nindent 4 }}
    {{- if .Values.secret.acceptOther }}
    - --cluster-other-secret-file=/etc/nsquorum/other-secret
    {{- end }}
    env:
    {{- include "nsquorum.env" . | nindent 4 }}
    ports:
    - {name: tcp, containerPort: 4150}
    - {name: http, containerPort: 4151}
    - {name: lookup, containerPort: 4161}
    - {name: peers, containerPort: 4170}
    {{- if .Values.tls.enabled }}
    - {name: https, containerPort: 4152}
    {{- end }}
    readinessProbe: # not before its replicas are in sync, and not without a majority
      httpGet: {path: /ready, port: http}
      periodSeconds: 2
      timeoutSeconds: 5 # until it is ready, the node asks the others
    livenessProbe: # the port alone: a restart helps against none of these
      tcpSocket: {port: http}
    lifecycle:
      {{- with (.Values.nodes).stopWaitSeconds }}
      preStop:
        exec:
          command:
          - nsquorum
          - node
          - check
          - --wait={{ int . }}s
          - --server=127.0.0.1:4151
      {{- else }}
      preStop: {sleep: {seconds: 3}} # until Services no longer send clients here
      {{- end }}
    {{- with .Values.resources }}
    resources: {{ toJson . }}
    {{- end }}
    volumeMounts:
    - {name: {{ include "nsquorum.dataVolume" . }}, mountPath: /data}
    - {name: secret, mountPath: /etc/nsquorum, readOnly: true}
    {{- if .Values.tls.enabled }}
    - {name: tls, mountPath: /etc/nsquorum-tls, readOnly: true}
    {{- end }}
    {{- if .Values.accounts.enabled }}
    - {name: accounts, mountPath: /etc/nsquorum-accounts, readOnly: true}
    {{- end }}
    {{- include "nsquorum.encryptionMount" . | nindent 4 }}
  volumes:
  - {name: secret, secret: {secretName: nsquorum, defaultMode: 0440}}
  {{- if .Values.tls.enabled }}
  - {name: tls, secret: {secretName: nsquorum-tls, defaultMode: 0440}}
  {{- end }}
  {{- if .Values.accounts.enabled }}
  - {name: accounts, secret: {secretName: nsquorum-accounts, defaultMode: 0440}}
  {{- end }}
  {{- include "nsquorum.encryptionVolume" . | nindent 2 }}
{{- end }}

{{- /* Only a new StatefulSet can have other claims, so a restore removes this one. */}}
{{- if not (.Values.restore).enabled }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: nsquorum
  namespace: {{ quote .Release.Namespace }}
  labels: {app.kubernetes.io/name: nsquorum}
spec:
  replicas: {{ int .Values.replicas }}
  serviceName: nsquorum-headless
  podManagementPolicy: Parallel # a cluster is founded when all its nodes are there
  selector:
    matchLabels: {app.kubernetes.io/name: nsquorum}
  template:
    {{- include "nsquorum.nodeTemplate" (dict "root" . "pod" "nsquorum.nodePod") | nindent 4 }}
  volumeClaimTemplates: # immutable, so no label may name a version
  - metadata:
      name: {{ include "nsquorum.dataVolume" . }}
      labels: {app.kubernetes.io/name: nsquorum}
    spec:
      accessModes: [ReadWriteOnce]
      storageClassName: {{ quote .Values.storage.className }}
      resources:
        requests: {storage: {{ quote .Values.storage.size }}}
{{- end }}
