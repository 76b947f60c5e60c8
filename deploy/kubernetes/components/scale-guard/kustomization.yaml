# Makes Kubernetes refuse fewer pods, unless ../../scale-down has removed their nodes first.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources: [policy.yaml]
