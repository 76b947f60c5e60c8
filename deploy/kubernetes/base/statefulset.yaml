apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: nsquorum
spec:
  serviceName: nsquorum-headless
  podManagementPolicy: Parallel # a cluster is founded when all its nodes are there
  selector:
    matchLabels: {app.kubernetes.io/name: nsquorum}
  template:
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      terminationGracePeriodSeconds: 60 # 30 s for consumers to finish, and the stop itself
      affinity:
        podAntiAffinity: # a machine that dies takes one node along, not two
          requiredDuringSchedulingIgnoredDuringExecution:
          - topologyKey: kubernetes.io/hostname
            labelSelector:
              matchLabels: {app.kubernetes.io/name: nsquorum}
      containers:
      - name: nsquorum
        image: "" # from ../settings
        args:
        - serve
        - --data-path=/data
        # What discovery tells clients; they may be in other namespaces.
        - --broadcast-address=$(POD_NAME).nsquorum-headless.$(POD_NAMESPACE).svc
        - --cluster-seeds=$(CLUSTER_SEEDS)
        - --peer-broadcast-address=$(POD_NAME).nsquorum-headless:4170
        - --cluster-secret-file=/etc/nsquorum/secret
        env:
        - name: CLUSTER_SEEDS
          value: nsquorum-0.nsquorum-headless:4170
        - name: POD_NAME
          valueFrom: {fieldRef: {fieldPath: metadata.name}}
        - name: POD_NAMESPACE
          valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
        # `kubectl exec` and `port-forward`. Not `cluster`: the address of a deleted pod goes to some other pod.
        # Not `local`: Istio's proxy connects from 127.0.0.6, and Linkerd's from the pod's address.
        - {name: NSQUORUM_ADMIN_NETWORKS, value: localhost}
        - {name: NSQUORUM_ADMIN_TOKENS_FILE, value: /etc/nsquorum/tokens}
        - {name: NSQUORUM_AUDIT_TOPIC, value: nsquorum-audit}
        ports:
        - {name: tcp, containerPort: 4150}
        - {name: http, containerPort: 4151}
        - {name: lookup, containerPort: 4161}
        - {name: peers, containerPort: 4170}
        readinessProbe: # not before its replicas are in sync, and not without a majority
          httpGet: {path: /ready, port: http}
          periodSeconds: 2
          timeoutSeconds: 5 # until it is ready, the node asks the others
        livenessProbe: # the port alone: a restart helps against none of these
          tcpSocket: {port: http}
        lifecycle:
          preStop: {sleep: {seconds: 3}} # until Services no longer send clients here
        resources:
          requests: {cpu: 500m, memory: 1Gi}
          limits: {memory: 1Gi}
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities: {drop: [ALL]}
        volumeMounts:
        - {name: data, mountPath: /data}
        - {name: secret, mountPath: /etc/nsquorum, readOnly: true}
      volumes:
      - name: secret
        secret: {secretName: nsquorum, defaultMode: 0440}
  volumeClaimTemplates:
  - metadata:
      name: data
    spec:
      accessModes: [ReadWriteOnce]
      storageClassName: "" # from ../settings
      resources:
        requests: {storage: 1Gi} # from ../settings
