# shellcheck shell=bash
# Compares deploy/helm with deploy/kubernetes, and checks what the chart refuses. It needs no cluster.
# HELM may name another version of Helm.
. build/environment.sh
prepare_tool helm
prepare_tool kustomize
