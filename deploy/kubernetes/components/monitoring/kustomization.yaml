# For the Prometheus Operator: scrapes every pod, and loads the alert rules.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources: [servicemonitor.yaml, prometheusrule.yaml]
