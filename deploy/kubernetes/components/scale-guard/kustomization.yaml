# Makes Kubernetes refuse fewer pods, unless ../../scale-down has removed their nodes first.
# It covers every StatefulSet named nsquorum, in all namespaces.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources: [policy.yaml]
