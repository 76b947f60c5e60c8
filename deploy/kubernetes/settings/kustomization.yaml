# What only you can know, in the file settings.env beside this one. `kubectl apply` fails while a line is missing.
#
#   image=registry.example/nsquorum:0.7.0     where the nodes of Kubernetes get the image
#   storageClass=standard                     for the volumes; `kubectl get storageclass` lists them
#   storageSize=100Gi                         of each volume; every node of nsquorum keeps all messages
#   secret=...                                encrypts what nodes say to each other, and keeps others out:
#                                             `openssl rand -hex 32`
#   token=...                                 lets other pods administer and back up: `openssl rand -hex 32`
#   tokenHash=...                             its SHA-256: `printf %s TOKEN | openssl sha256 -r | cut -c1-64`
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
configMapGenerator:
- name: settings
  envs: [settings.env]
  options:
    annotations: {config.kubernetes.io/local-config: "true"} # read below, not sent to Kubernetes
replacements:
- source: {kind: ConfigMap, name: settings, fieldPath: data.image}
  targets:
  - select: {kind: StatefulSet, name: nsquorum}
    fieldPaths: ["spec.template.spec.containers.[name=nsquorum].image"]
- source: {kind: ConfigMap, name: settings, fieldPath: data.storageClass}
  targets:
  - select: {kind: StatefulSet, name: nsquorum}
    fieldPaths: [spec.volumeClaimTemplates.0.spec.storageClassName]
- source: {kind: ConfigMap, name: settings, fieldPath: data.storageSize}
  targets:
  - select: {kind: StatefulSet, name: nsquorum}
    fieldPaths: [spec.volumeClaimTemplates.0.spec.resources.requests.storage]
- source: {kind: ConfigMap, name: settings, fieldPath: data.secret}
  targets:
  - select: {kind: Secret, name: nsquorum}
    fieldPaths: [stringData.secret]
- source: {kind: ConfigMap, name: settings, fieldPath: data.token}
  targets:
  - select: {kind: Secret, name: nsquorum}
    fieldPaths: [stringData.token]
- source: {kind: ConfigMap, name: settings, fieldPath: data.tokenHash}
  targets:
  - select: {kind: Secret, name: nsquorum}
    fieldPaths: [stringData.tokens]
    options: {delimiter: " ", index: 2}
