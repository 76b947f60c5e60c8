# Defaults. A Secret of the same name overrides them, and can add the variables for S3.
apiVersion: v1
kind: ConfigMap
metadata:
  name: nsquorum-backup
  namespace: nsquorum
data:
  BACKUPS: /backups/nsquorum
  KEEP: "7"
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: nsquorum-backup
  namespace: nsquorum
spec: {} # as the nodes' volumes
