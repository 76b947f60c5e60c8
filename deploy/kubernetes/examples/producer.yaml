# A producer with a forwarding node as its sidecar. Copy it, and fill in both images and the storage class.
# The producer publishes to 127.0.0.1:4150 or 127.0.0.1:4151, also while the cluster is away.
apiVersion: apps/v1
kind: StatefulSet # unlike a Deployment, it gives each pod a volume that the pod's successor gets back
metadata:
  name: producer
spec:
  serviceName: producer
  selector:
    matchLabels: {app.kubernetes.io/name: producer}
  template:
    metadata:
      labels: {app.kubernetes.io/name: producer}
    spec:
      terminationGracePeriodSeconds: 45 # the producer's stop, and then the sidecar's drain
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      initContainers:
      - name: forward
        restartPolicy: Always # a native sidecar: it starts before the producer, and stops after it
        image: registry.example/nsquorum:0.7.0
        args:
        - serve
        - --data-path=/data
        - --forward-to=http://nsquorum.nsquorum:4151
        - --forward-keep=48h
        - --forward-drain=15s # what is left then stays on the volume; Kubernetes ignores the sidecar's exit code
        # To keep the way back, add this line when you change the image. Remove it to finish the upgrade.
        # env: [{name: NSQUORUM_HOLD_FEATURE_LEVEL, value: "17"}]
        startupProbe: # a command, because the node listens only on 127.0.0.1; it succeeds without the cluster
          exec: {command: [nsquorum, topic, list]}
          periodSeconds: 1
          timeoutSeconds: 5
          failureThreshold: 300
        resources:
          requests: {cpu: 50m, memory: 256Mi}
          limits: {memory: 256Mi}
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities: {drop: [ALL]}
        volumeMounts:
        - {name: forward, mountPath: /data}
      containers:
      - name: producer
        image: registry.example/producer:1
        resources:
          requests: {cpu: 50m, memory: 64Mi}
          limits: {memory: 64Mi}
        securityContext:
          allowPrivilegeEscalation: false
          capabilities: {drop: [ALL]}
  volumeClaimTemplates:
  - metadata:
      name: forward
    spec:
      accessModes: [ReadWriteOnce]
      storageClassName: standard
      resources:
        requests: {storage: 5Gi} # the backlog of the longest outage, 1 GiB of copies, and 1 GiB that stays free
