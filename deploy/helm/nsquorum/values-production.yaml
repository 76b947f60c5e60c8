# Safeguards for production: `helm install -f values-production.yaml`. They need no further Secret.

nodes:
  # With one pod down, a rollout waits for it instead of stopping a second one.
  stopWaitSeconds: 600

env:
  # Consumers leave a node that is cut off, and the Service sends them to another.
  NSQUORUM_CLOSE_CONSUMERS_AFTER: 10s

jobs:
  # A quota on memory limits refuses pods that have none.
  resources:
    limits: {memory: 1Gi}
