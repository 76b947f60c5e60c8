# docs/operating/kubernetes.md has the procedures. The objects have the same names as those of deploy/kubernetes, so a
# namespace holds one release. No value is a secret: the chart reads Secrets with fixed names.

image:
  # Required. Build deploy/Dockerfile, and push it to your registry.
  repository: ""
  # Empty means the chart's appVersion.
  tag: ""
  # Names of image pull Secrets. Without any, pods use those of the namespace's default ServiceAccount.
  pullSecrets: []

# Keeps the data at this feature level, so that `helm rollback` can return to the previous release, whose level is 17.
# Set it in the upgrade that changes the image. 0 holds nothing, and so finishes the upgrade.
holdFeatureLevel: 0

# A duration such as 24h: a node erases a body from its files within this time after it stops needing it. Empty is off.
eraseWithin: ""

# The cluster pins its accounts, required TLS, audit, encryption and erasing, and with this value also its limits. A pod
# that is weaker does not serve. To make no pins, set NSQUORUM_PIN_SETTINGS to false in `env`.
pinSettings: false
# Removes the pins with these names, such as require-accounts, tls-required or erase-within. Empty it after the rollout.
unpin: []

# 1, or at least 3. Each pod needs its own machine. Run deploy/kubernetes/scale-down before you lower the number.
replicas: 3

# Each node's volume. Both values are required, and Kubernetes cannot change them in a StatefulSet.
storage:
  className: ""
  # In Gi or Ti, such as 100Gi.
  size: ""

secret:
  # `helm install` creates the Secret nsquorum if it is missing, and with accounts also nsquorum-accounts. Helm never
  # changes or deletes them afterwards. With `helm template` or Argo CD, set this to false and create them yourself.
  create: true
  # While you change the cluster's secret: the nodes also accept the key other-secret of the Secret nsquorum.
  acceptOther: false

tls:
  # Offers TLS. Needs the Secret nsquorum-tls, with the keys tls.crt, tls.key and ca.crt.
  enabled: false
  # Refuses clients without TLS.
  required: false

# Required without accounts: who may publish, consume and read statistics, such as [10.244.0.0/16] or [all]. Include
# Prometheus and the pods with a forwarding sidecar.
clientNetworks: []

accounts:
  # Every client needs a token. The key tokens of the Secret nsquorum-accounts is the whole tokens file.
  enabled: false

encryption:
  # Encrypts new volumes, which then do not open without this value. Needs the Secret nsquorum-encryption, with the
  # key file under the key keys. Keep a copy outside Kubernetes. The chart generates no key, because the only copy
  # would be in the namespace.
  enabled: false

zones:
  # Spreads the pods over at least three zones.
  enabled: false

scaleGuard:
  # An admission policy that refuses fewer pods unless scale-down has removed their nodes. Installing it needs
  # cluster-wide rights. Without it, nothing stops `helm rollback`, Argo CD or kubectl from taking a topic's majority.
  enabled: true

monitoring:
  # A ServiceMonitor for the Prometheus Operator. With accounts, it needs a viewer's token in the key token of the
  # Secret nsquorum-metrics.
  enabled: false
  # Also a PrometheusRule with the alerts. One is enough for all clusters that a Prometheus scrapes.
  alerts: true
  # The labels by which your Prometheus selects both objects.
  labels: {}

backup:
  # A verified backup every night, and the template of a Job that restores it. The optional Secret nsquorum-backup
  # holds the variables for S3.
  enabled: false
  # Such as s3://BUCKET/PREFIX. There is then no claim, and the Jobs need room for one backup on their machine's disk.
  bucket: ""
  # In UTC.
  schedule: "17 2 * * *"
  # How many backups are kept.
  keep: 7
  # The claim nsquorum-backup, which Helm never deletes. Empty values mean those of a node's volume.
  storage:
    className: ""
    size: ""

restorePoints:
  # Runs `backup --follow` in place of the nightly backup. Needs backup.enabled.
  enabled: false
  every: 30s

# A restore takes two upgrades. First raise `generation` and set `enabled`. When the Job is complete, unset `enabled`,
# and empty `from`, `flags` and `survivors`, or the next restore uses them too.
restore:
  # Names the nodes' claims, such as data-1-nsquorum-0, so each restore gets new volumes. Keep it afterwards. Above 0,
  # nodes on empty volumes only join the restored cluster, and never found a new one. Once the nodes of a generation
  # have been applied, those of earlier generations refuse to start.
  generation: 0
  # Stops the nodes and the backups, and runs a Job that fills the new volume of pod 0. It overwrites no data.
  enabled: false
  # One backup, or the .json file of a restore point. The Job then succeeds even if its log says that something is
  # missing. Empty means the newest, and the Job fails with 3 in that case.
  from: ""
  # Further flags of the Job's command, such as --until=2027-01-12T09:41:00Z.
  flags: []
  # Claims that have survived a lost majority, such as data-nsquorum-2. The Job then runs `recover` on them.
  survivors: []

# The text of a topics file: --set-file topics=topics.toml. A Job applies it after each install and upgrade, but not
# after a rollback. Helm waits for that Job.
topics: ""

# The nodes' settings as variables, such as NSQUORUM_MSG_TIMEOUT: 2m. They override the chart's own variables.
env: {}

networkPolicy:
  # Who may reach the clients' ports, as the `from` of a NetworkPolicy. Empty means everybody. Include Prometheus.
  clients: []

# Of a node's container.
resources:
  requests: {cpu: 500m, memory: 1Gi}
  limits: {memory: 1Gi}

# Of the nodes' pods.
podAnnotations: {}
priorityClassName: ""

# Of all pods, also those of Jobs.
nodeSelector: {}
tolerations: []
# Omits runAsUser, runAsGroup and fsGroup from all pods, for a platform that assigns them, such as OpenShift.
omitUserIds: false

# A podTemplate has `metadata` and `spec`, and is merged into the chart's. Maps are merged key by key, and null removes
# a key. Containers, variables, volumes and pull Secrets are merged by name, mounts by path and ports by number; a new
# container needs an image. Other lists are replaced. Helm can drop a null from reused values, or from a parent chart's.
nodes:
  # Before it stops, a node waits at most so long until the others can do without it. With 0 it does not wait.
  stopWaitSeconds: 0
  # A stopping node gives NSQ's consumers at most so long to finish the messages that they hold. 0 means the node's
  # default of 30. To turn the drain off, set NSQUORUM_CONSUMER_DRAIN to 0s in `env`.
  consumerDrainSeconds: 0
  # Its container is named nsquorum.
  podTemplate: {}

# Also for the Deployment of restorePoints.
jobs:
  # Merged into the resources of each container.
  resources: {}
  # Their containers are named backup, verify, restore, recover, claim, wait and apply.
  podTemplate: {}

serviceAccount:
  # All pods run as a new ServiceAccount nsquorum. For an existing one, set serviceAccountName in both podTemplates.
  create: false
  annotations: {}

externalService:
  # The Service nsquorum-external. Kubernetes can replace its clients' addresses, so clientNetworks cannot select them.
  enabled: false
  # LoadBalancer or NodePort.
  type: LoadBalancer
  annotations: {}
  # Networks that may reach a load balancer. Empty means everybody.
  sourceRanges: []
