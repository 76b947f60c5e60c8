# shellcheck shell=bash
# What operators and Kubernetes do to the pods, volumes and machines of the namespace `queue`.
: "${here:?}" "${work:?}" "${queue:?}"

step_one() {
    apply one zones scale-guard backup tls
    issue_certificate 01
    ready 1
    # Nobody consumes these before the restore.
    eventually shows '200 OK' plain_http GET /ping
    shows '200 OK' plain_http POST '/mpub?topic=ledger' "$(seq 1000)"
    q delete pod nsquorum-0 > /dev/null
    ready 1
}

scale_up() {
    event "there are $1 pods"
    q scale statefulset nsquorum --replicas="$1" > /dev/null
    healthy "$1"
}

scale_down() { "$work/kubernetes/scale-down" "$1" --namespace "$queue"; }

step_grow() {
    scale_up 3
    same 3 "$(for i in 0 1 2; do nsquorum node show "nsquorum-$i" | grep -o 'zone-[0-9]'; done | sort -u | wc -l)"
}

step_five() {
    scale_up 5
    apply one zones scale-guard backup tls
    same 5 "$(q get statefulset nsquorum -o 'jsonpath={.spec.replicas}')"
}

# Runs scale-down with a kubectl that fails at this verb.
interrupted_at() (
    export verb=$1
    # shellcheck disable=SC2317,SC2329 # scale-down calls it
    kubectl() {
        [[ " $* " != *" $verb "* ]] || { echo "interrupted at $verb" && return 1; }
        command kubectl "$@"
    }
    export -f kubectl
    scale_down 3
)

step_shrink() {
    local i
    refused 'use deploy/kubernetes/scale-down' q scale statefulset nsquorum --replicas=3
    refused 'use deploy/kubernetes/scale-down' apply three zones scale-guard backup tls
    refused 'fewer than 3' scale_down 2
    refused 'only 5 replicas' scale_down 6
    # Puts the majority of the topics' replicas on the pods that go.
    for i in 1 2; do nsquorum node drain "nsquorum-$i" > /dev/null; done
    refused 'nsquorum-1 must be up' scale_down 3
    for i in 1 2; do nsquorum node drain --undo "nsquorum-$i" > /dev/null; done
    event "five pods become three"
    refused 'still belongs to the cluster' interrupted_at remove
    are_ready 5 queue
    refused 'interrupted at patch' interrupted_at patch
    has_nodes 3
    refused 'interrupted at delete' interrupted_at delete
    scale_down 3 > "$work/scale-down.log"
    scale_up 4
    event "four pods become three"
    scale_down 3 > "$work/scale-down.log"
    healthy 3
    same 'data-nsquorum-0 data-nsquorum-1 data-nsquorum-2 nsquorum-backup' \
        "$(q get pvc -o 'jsonpath={.items[*].metadata.name}')"
}

node_ids() { nsquorum node list | awk 'NR > 1 { print $NF }'; }

step_volumes() {
    local i before
    before=$(node_ids)
    for i in 0 1 2; do
        event "volume $i is replaced"
        q delete pvc "data-nsquorum-$i" --wait=false > /dev/null
        q delete pod "nsquorum-$i" > /dev/null
        ready 3
    done
    healthy 3
    same 3 "$(node_ids | grep -cvxF "$before")"
}

# The first time, this also turns a grown `one` into `three`.
step_image() {
    local image
    event "all pods get another image"
    image=$(q get pod nsquorum-0 -o 'jsonpath={.spec.containers[0].image}' | tr 12 21)
    setting image "$image"
    apply three zones scale-guard backup tls
    q rollout status statefulset/nsquorum --timeout=300s > /dev/null
    same "$image $image $image" \
        "$(q get pods -l app.kubernetes.io/name=nsquorum -o 'jsonpath={.items[*].spec.containers[0].image}')"
}

step_pods() {
    local i
    for i in 0 1 2; do
        event "pod $i is deleted"
        q delete pod "nsquorum-$i" > /dev/null
        ready 3
    done
}

# Sets `machines` to those with a pod, except that of the clients.
choose_machines() {
    mapfile -t machines < <(for i in 0 1 2; do machine_of $i && echo; done | grep -vx node-1)
}

step_drain() {
    choose_machines
    event "a machine is drained"
    kubectl drain "${machines[0]}" --timeout=120s > /dev/null
    refused "disruption budget" kubectl drain "${machines[1]}" --timeout=3s
    kubectl uncordon "${machines[@]}" > /dev/null
    ready 3
}

step_power() {
    choose_machines
    event "a machine loses its power"
    "$here/cluster" kill "${machines[0]}"
    kubectl wait --for=condition=Ready=Unknown "node/${machines[0]}" --timeout=120s > /dev/null
    q wait --for=condition=Ready=False pods -l app.kubernetes.io/name=nsquorum \
        --field-selector "spec.nodeName=${machines[0]}" --timeout=120s > /dev/null
    event "it comes back"
    "$here/cluster" start "${machines[0]}" 3>&- 4>&- # what lives on must not keep the clients' input open
    kubectl wait --for=condition=Ready "node/${machines[0]}" --timeout=120s > /dev/null
    healthy 3
}
