# kustomization.yaml fills in the images and security contexts.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: nsquorum-backup
  namespace: nsquorum
spec:
  schedule: "17 2 * * *"
  timeZone: Etc/UTC
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 1
      activeDeadlineSeconds: 82800 # a Job that hangs must not hold up the next night's
      template:
        metadata:
          # Not the nodes' label, which the Services and the disruption budget select.
          labels: {app.kubernetes.io/name: nsquorum-backup}
        spec:
          restartPolicy: Never
          automountServiceAccountToken: false
          enableServiceLinks: false
          securityContext: {}
          initContainers: # the image has no shell to run two commands
          - name: backup
            args:
            - backup
            - --to=$(BACKUPS)
            - --keep=$(KEEP)
            - --token-file=/etc/nsquorum/token
            # The same node while it answers, because only its unchanged files need not be sent again.
            - --server=$(SCHEME)://nsquorum-0.nsquorum-headless.$(POD_NAMESPACE).svc:$(PORT)
            - --server=$(SCHEME)://nsquorum:$(PORT)
            image: ""
            securityContext: {}
            envFrom: [{configMapRef: {name: nsquorum-backup}}, {secretRef: {name: nsquorum-backup, optional: true}}]
            resources: {requests: {cpu: 100m, memory: 512Mi}}
            env:
            - {name: SCHEME, value: http}
            - {name: PORT, value: "4151"}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            volumeMounts:
            - {name: backups, mountPath: /backups}
            - {name: tmp, mountPath: /tmp}
            - {name: token, mountPath: /etc/nsquorum, readOnly: true}
          containers:
          - name: verify
            args: [verify, $(BACKUPS)]
            image: ""
            securityContext: {}
            envFrom: [{configMapRef: {name: nsquorum-backup}}, {secretRef: {name: nsquorum-backup, optional: true}}]
            resources: {requests: {cpu: 100m, memory: 512Mi}}
            volumeMounts:
            - {name: backups, mountPath: /backups}
            - {name: tmp, mountPath: /tmp}
          volumes:
          - {name: backups, persistentVolumeClaim: {claimName: nsquorum-backup}}
          - {name: tmp, emptyDir: {}}
          - name: token
            secret: {secretName: nsquorum, defaultMode: 0440, items: [{key: token, path: token}]}
