# shellcheck shell=bash
# The manifests by themselves, and deploy/kubernetes/three with only open-clients.
: "${here:?}" "${work:?}"

# `restricted` refuses only pods. For their templates it warns.
validate() { kubectl apply --dry-run=server --validate=strict --warnings-as-errors "$@" > /dev/null; }

step_manifests() {
    local settings=$work/kubernetes/settings/settings.env three=$work/kubernetes/three all name
    "$here/../../deploy/monitoring/prometheus-rule" |
        diff - "$work/kubernetes/components/monitoring/prometheusrule.yaml" ||
        failed "prometheusrule.yaml is out of date; its first lines say how to make it"
    all=$(cat "$settings")
    rm "$settings"
    refused 'settings.env: no such file' kubectl kustomize "$three"
    for name in image storageClass storageSize secret token tokenHash; do
        grep -v "^$name=" <<< "$all" > "$settings"
        refused "data.$name. is missing" kubectl kustomize "$three"
    done
    echo "$all" > "$settings"

    for name in nsquorum queue; do
        sed "s/nsquorum/$name/" "$work/kubernetes/base/namespace.yaml" | kubectl apply -f - > /dev/null
    done
    for name in one three; do validate -k "$work/kubernetes/$name"; done
    for name in "$work"/kubernetes/components/*; do
        [ "${name##*/}" != monitoring ] || continue
        overlay three "${name##*/}"
        validate -k "$work/queue"
    done
    overlay three zones scale-guard backup restore-points topics tls-required accounts encryption other-secret
    kubectl kustomize "$work/queue" > "$work/all.yaml"
    validate -f "$work/all.yaml"
    refused 'unknown field "spec.podManagmentPolicy"' validate -f - < <(sed s/Management/Managment/ "$work/all.yaml")
    refused 'would violate PodSecurity "restricted' validate -f - < <(sed /runAsNonRoot/d "$work/all.yaml")

    # A pod with pull secrets of its own does not get those of its ServiceAccount.
    same '' "$(sed -n /imagePullSecrets/p "$work/all.yaml")"
    overlay three backup restore-points topics pull-secret
    validate -k "$work/queue"
    same 5 "$(kubectl kustomize "$work/queue" | grep -c 'name: nsquorum-pull$')"

    overlay three monitoring tls-required accounts
    shows 'name: nsquorum-metrics' kubectl kustomize "$work/queue"
    shows 'scheme: https' kubectl kustomize "$work/queue"
    echo "not shown: this cluster lacks the kinds ServiceMonitor and PrometheusRule, and enforces no NetworkPolicy"
}

apply_three() {
    mkdir -p "$work/three"
    printf 'resources: [../kubernetes/three]\ncomponents: [../kubernetes/components/open-clients]\n' \
        > "$work/three/kustomization.yaml"
    kubectl apply -k "$work/three" > /dev/null
}

step_three() {
    kubectl apply -k "$work/kubernetes/three" > /dev/null
    eventually shows NSQUORUM_CLIENT_NETWORKS k logs nsquorum-0
    apply_three
    k delete pods -l app.kubernetes.io/name=nsquorum > /dev/null
    k rollout status statefulset/nsquorum --timeout=180s | tail -n 1
    k exec nsquorum-0 -- nsquorum pub greetings hello
    same hello "$(k exec nsquorum-1 -- nsquorum tail greetings --channel me --consume -n 1)"
    # The node only keeps this pod alive, for commands from another namespace.
    kubectl run stranger --image=registry.example/nsquorum:1 -- serve > /dev/null
    kubectl wait --for=condition=Ready pod/stranger --timeout=180s > /dev/null
    eventually shows '^OK' stranger status
}

stranger() { kubectl exec stranger -- nsquorum "$@" --server nsquorum.nsquorum:4151; }

step_stranger() {
    stranger pub doomed hello
    refused --token-file stranger topic delete doomed --yes
    refused --token-file stranger backup --to /tmp/backups
    refused --token-file stranger node remove nsquorum-2 --yes
    shows '^doomed' stranger topic list
    shows '^nsquorum-2  *\(here\|up\)' stranger node list
    # A node's address gives no rights at another node. The token does.
    local delete=(k exec nsquorum-0 -- nsquorum topic delete doomed --yes --server)
    refused --token-file "${delete[@]}" nsquorum-1.nsquorum-headless
    refused 'clear text' "${delete[@]}" nsquorum-1.nsquorum-headless --token-file /etc/nsquorum/token
    "${delete[@]}" http://nsquorum-1.nsquorum-headless:4151 --token-file /etc/nsquorum/token
    eventually shows 'operator.*doomed' k exec nsquorum-0 -- nsquorum audit
}

# The volumes themselves cannot grow here.
step_storage_size() {
    local before
    before=$(k get pods -o 'jsonpath={.items[*].metadata.uid}')
    setting storageSize 10Gi
    refused 'StatefulSet.* is invalid' apply_three
    k delete statefulset nsquorum --cascade=orphan > /dev/null
    apply_three
    k rollout status statefulset/nsquorum --timeout=180s > /dev/null
    same "$before" "$(k get pods -o 'jsonpath={.items[*].metadata.uid}')"
}

# Every disk is below the upper watermark, from the start of its pod.
step_full_disks() {
    stranger pub backlog waiting
    k scale statefulset nsquorum --replicas=0 > /dev/null
    ready 0 nsquorum
    k set env statefulset/nsquorum NSQUORUM_DISK_REFUSE_PUBLISHES_BELOW=1000000GiB > /dev/null
    k scale statefulset nsquorum --replicas=3 > /dev/null
    ready 3 nsquorum
    eventually shows 'disk space' stranger pub backlog refused
    same waiting "$(stranger tail backlog --channel me --consume -n 1)"
}

step_uninstall() {
    kubectl delete pod/stranger namespace/nsquorum --wait=false > /dev/null
}
