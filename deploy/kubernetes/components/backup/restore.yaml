# Never runs by itself: it is the template for `kubectl create job --from`. It refuses a volume that is not empty.
# kustomization.yaml fills in the image and security contexts.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: nsquorum-restore
  namespace: nsquorum
spec:
  suspend: true
  schedule: "@yearly"
  jobTemplate:
    spec:
      backoffLimit: 0 # after a partial restore, a second pod would only say that the volume is not empty
      template:
        metadata:
          labels: {app.kubernetes.io/name: nsquorum-restore}
        spec:
          restartPolicy: Never
          automountServiceAccountToken: false
          enableServiceLinks: false
          securityContext: {}
          containers:
          - name: restore
            args:
            - restore
            - --from=$(BACKUPS)
            - --data-path=/data
            - --peer-broadcast-address=nsquorum-0.nsquorum-headless:4170
            image: ""
            securityContext: {}
            envFrom: [{configMapRef: {name: nsquorum-backup}}, {secretRef: {name: nsquorum-backup, optional: true}}]
            resources: {requests: {cpu: 100m, memory: 512Mi}}
            volumeMounts:
            - {name: backups, mountPath: /backups}
            - {name: data, mountPath: /data}
            - {name: tmp, mountPath: /tmp}
          volumes:
          - {name: backups, persistentVolumeClaim: {claimName: nsquorum-backup}}
          - {name: data, persistentVolumeClaim: {claimName: data-nsquorum-0}}
          - {name: tmp, emptyDir: {}}
