# shellcheck shell=bash
# The chart with values-production.yaml in the namespace `production`, and a producer with a sidecar in `shop`.
: "${here:?}" "${base:?}" "${work:?}" "${chart:?}" "${client_go:?}"

restricted_namespace() {
    sed "s/nsquorum/$1/" "$work/kubernetes/base/namespace.yaml" | kubectl apply -f - > /dev/null
}

limit_by_quota() {
    q create quota team --hard=requests.cpu=16,requests.memory=32Gi,limits.memory=32Gi > /dev/null
    eventually shows limits.memory q get quota team -o 'jsonpath={.status.used}'
}

publish_ledger() { seq 1000 | q exec -i nsquorum-0 -- nsquorum pub ledger --lines; }
claims() { q get pvc -o 'jsonpath={.items[*].metadata.name}'; }

# start_clients FLAG...: without TLS and accounts. The step `delivered` ends them.
start_clients() {
    [ -p "$work/inside" ] || mkfifo "$work/inside" "$work/outside"
    "$here/cluster" on node-1 "$client_go" "$@" --topic inside --nsqd-tcp-address "nsquorum.$queue:4150" \
        --http-address "nsquorum.$queue:4151" --lookupd-http-address "nsquorum-lookup.$queue:4161" \
        < "$work/inside" > "$work/inside.out" 2> "$work/inside.log" &
    # shellcheck disable=SC2034 # for the step `delivered`
    clients=($!) client_places=(inside)
    exec 3> "$work/inside" 4> /dev/null
    eventually shows audit nsquorum client list
}

step_production_install() {
    local queue=production user='{runAsUser: 1000680000, runAsGroup: 0, fsGroup: 1000680000}'
    restricted_namespace "$queue"
    limit_by_quota
    write_values "backup: {enabled: true, schedule: '@yearly'}
clientNetworks: [all]
nodes: {podTemplate: {spec: {securityContext: $user}}}
jobs: {podTemplate: {spec: {securityContext: $user}}}
topics: |
  [topics.inside.channels.audit]
  [topics.invoices.channels.billing]"
    install_chart main --values "$chart/values-production.yaml" --wait
    healthy 3
    shows billing nsquorum channel list invoices
    publish_ledger
}

step_production_clients() {
    local queue=production
    start_clients --max-pause 2s
}

container_of() { q get pod "nsquorum-$1" -o 'jsonpath={.status.containerStatuses[0].state.running.startedAt}'; }

step_production_rollout() {
    local queue=production machine before upgrade
    machine=$(machine_of 0)
    event "pod 0 is down"
    kubectl cordon "$machine" > /dev/null # its volume is there, so it can start nowhere else
    q delete pod nsquorum-0 > /dev/null
    before=$(container_of 1 && container_of 2)

    event "a rollout meets the pod that is down"
    upgrade_chart --set-string image.tag=2 & # Helm waits for the topics' Job, and that waits for pod 0
    upgrade=$!
    eventually shows :2 q get statefulset nsquorum -o 'jsonpath={.spec.template.spec.containers[0].image}'
    # Earlier versions of Kubernetes begin with the last pod, even while another is down.
    q delete pod nsquorum-2 --wait=false > /dev/null
    sleep 70 # longer than the grace period without the production settings
    same "$before" "$(container_of 1 && container_of 2)"

    event "pod 0 returns, and the rollout goes on"
    kubectl uncordon "$machine" > /dev/null
    wait "$upgrade"
    eventually shows 3/3 serving_pods
    healthy 3
}

step_production_scale() {
    local queue=production i
    event "three pods become five"
    upgrade_chart --set replicas=5
    healthy 5
    # Puts the majority of the topics' replicas on the pods that go.
    for i in 1 2; do nsquorum node drain "nsquorum-$i" > /dev/null; done
    for i in 1 2; do nsquorum node drain --undo "nsquorum-$i" > /dev/null; done
    event "five pods become three"
    scale_down 3 > "$work/scale-down.log"
    upgrade_chart --set replicas=3
    healthy 3
    same 'data-nsquorum-0 data-nsquorum-1 data-nsquorum-2 nsquorum-backup' "$(claims)"
}

import_image() { # ARCHIVE
    local i
    for i in {1..5}; do "$here/cluster" on "node-$i" ctr -n k8s.io images import "$1" > /dev/null; done
}

import_producer() {
    local folder=$work/producer
    mkdir -p "$folder"
    (cd "$here/clients" && CGO_ENABLED=0 GOTOOLCHAIN=local go build -buildvcs=false -o "$folder/producer" ./producer)
    pack_image "$folder" producer registry.example/producer:1
    import_image "$folder/producer.tar"
}

shop() { kubectl -n shop "$@"; }

# Appends what the present pod's producer prints to the file `published`, until that producer ends.
follow_producer() {
    shop rollout status statefulset/producer --timeout=180s > /dev/null
    # The kubectl of the other steps has a time limit.
    "$here/cluster" run kube kubectl -n shop logs --follow producer-0 --container producer >> "$work/published" &
    producer_log=$!
    eventually has_published $(($(wc -l < "$work/published") + 100))
}
has_published() { [ "$(wc -l < "$work/published")" -ge "$1" ]; }

roll_producer() {
    shop rollout restart statefulset/producer > /dev/null
    wait "$producer_log"
    follow_producer
}

# The backup comes first, so after the restore only the sidecar has the invoices.
step_production_sidecar() {
    local queue=production
    step_backup
    import_producer
    restricted_namespace shop
    : > "$work/published"
    sed '/image:/s/:[0-9.]*$/:1/; s/nsquorum\.nsquorum/nsquorum.production/; s/: standard$/: local/' \
        "$work/kubernetes/examples/producer.yaml" | shop apply -f - > /dev/null
    follow_producer
    roll_producer
    eventually shows 'producer-0 .*ok' nsquorum hosts list
}

restore_job() { q get jobs -l app.kubernetes.io/name=nsquorum-restore -o 'jsonpath={.items[0].metadata.name}'; }

# job_fails NAME TEXT
job_fails() {
    eventually shows '^[1-9]' q get job "$1" -o 'jsonpath={.status.succeeded}{.status.failed}'
    same /1 "$(q get job "$1" -o 'jsonpath={.status.succeeded}/{.status.failed}')"
    shows "$2" q logs "job/$1"
}

# lose_volumes POD...: all at once, and without a clean stop. Kubernetes then starts these pods on empty volumes.
lose_volumes() {
    local volume
    volume=$(q get statefulset nsquorum -o 'jsonpath={.spec.volumeClaimTemplates[0].metadata.name}')
    q delete pvc "${@/#/$volume-}" --wait=false > /dev/null
    q delete pod "$@" --grace-period=1 > /dev/null
}

step_production_restore() {
    local queue=production backup
    [ -n "${producer_log:-}" ] || failed "the step 'production_sidecar' comes first, in the same run"
    backup=$(q logs job/backup --container backup | grep -o '/backups/nsquorum/[0-9A-Z-]*' | tail -n 1)
    event "all volumes are lost, and an empty cluster is founded and backed up"
    lose_volumes nsquorum-{0,1,2}
    healthy 3
    nsquorum pub greetings hello
    step_backup

    refused 'Keep that number' upgrade_chart --set restore.generation=1
    upgrade_chart --set restore.generation=1,restore.enabled=true
    job_fails "$(restore_job)" 'unrelated clusters'
    ready 0
    event "the producer is rolled while the cluster is away"
    roll_producer

    upgrade_chart --set "restore.from=$backup" --wait --wait-for-jobs
    # Self-healing brings a deleted Job back.
    q delete job "$(restore_job)" --cascade=foreground > /dev/null
    upgrade_chart
    job_fails "$(restore_job)" 'is not empty'
    refused 'has not succeeded' upgrade_chart --set restore.enabled=false,restore.from=
    q delete job "$(restore_job)" --cascade=foreground > /dev/null
    upgrade_chart --set restore.enabled=false,restore.from= --wait
    healthy 3
    has_ledger
    has_invoices
}

# Stops the producer. The cluster must have each of its messages once, in their order.
has_invoices() {
    local count
    eventually shows 'producer-0 .*ok' nsquorum hosts list
    shop scale statefulset producer --replicas=0 > /dev/null
    wait "$producer_log"
    shop wait --for=delete pod/producer-0 --timeout=60s > /dev/null
    same '' "$(sed -n '/^failed/p' "$work/published")"
    count=$(wc -l < "$work/published")
    same "$count" "$(nsquorum channel show invoices billing --json | grep -o '"waiting":[0-9]*' | cut -d: -f2)"
    nsquorum tail invoices --channel billing --consume -n "$count" | diff - "$work/published"
    echo "figure: the sidecar acknowledged $count messages after the backup, and the restored cluster had all"
}

# The values of the restore stay, and nothing restores again.
step_production_restored() {
    local queue=production
    publish_ledger
    refused 'raise restore.generation to 2' upgrade_chart --set restore.enabled=true
    refused 'set restore.enabled=false' upgrade_chart --set restore.enabled=true
    refused 'Keep that number' upgrade_chart --set restore.generation=0
    lose_volumes nsquorum-0
    healthy 3

    h get values main --output yaml > "$work/values.yaml"
    h uninstall main > /dev/null
    # The pods do not wait for each other here.
    q wait --for=delete pods -l app.kubernetes.io/name=nsquorum --timeout=60s > /dev/null
    refused 'is of a later restore' install_chart main --set restore.generation=0
    install_chart main --set replicas=4 --wait
    healthy 4
    has_ledger
    scale_down 3 > "$work/scale-down.log"
    upgrade_chart --set replicas=3
    same "$(echo data-1-nsquorum-{0,1,2} data-nsquorum-{0,1,2} nsquorum-backup)" "$(claims)"
}

# The recipe of the manual.
step_production_topic() {
    local queue=production from
    publish_ledger
    step_backup
    from=$(q logs job/backup --container backup | grep -o '/backups/nsquorum/[0-9A-Z-]*' | tail -n 1)
    nsquorum topic delete ledger --yes > /dev/null
    cat > "$work/topic.yaml" <<'YAML'
- {op: replace, path: /spec/backoffLimit, value: 0}
- {op: move, from: /spec/template/spec/initContainers, path: /spec/template/spec/containers}
- op: replace
  path: /spec/template/spec/containers/0/args
  value: [restore, --from=$(BACKUPS), --topic=ledger, --paused, --token-file=/etc/nsquorum/token,
    "--server=$(SCHEME)://nsquorum-0.nsquorum-headless.$(POD_NAMESPACE).svc:$(PORT)"]
YAML
    # The folder also has the backup of the empty cluster.
    sed -i "s#\$(BACKUPS)#$from#" "$work/topic.yaml"
    q create job topic --from=cronjob/nsquorum-backup --dry-run=client -o yaml |
        kubectl patch --local -f - --type=json --patch-file="$work/topic.yaml" -o yaml | q create -f - > /dev/null
    job_succeeds topic
    nsquorum channel unpause ledger me > /dev/null
    has_ledger
}

step_production_recover() {
    local queue=production
    publish_ledger
    healthy 3
    event "two of three volumes are lost"
    lose_volumes nsquorum-{0,1}
    upgrade_chart --set 'restore.generation=2,restore.enabled=true,restore.survivors={data-1-nsquorum-2}'
    job_succeeds "$(restore_job)"
    upgrade_chart --set restore.enabled=false --set-json 'restore.survivors=[]' --wait
    healthy 3
    has_ledger
    # The recovered node had the address of pod 2, and must be found at that of pod 0.
    q rollout restart statefulset/nsquorum > /dev/null
    rolled_out
    healthy 3
    kubectl delete namespace "$queue" shop --wait=false > /dev/null
}

# nodes_refuse CONFIGMAP: all three nodes exit at their start, and name the way out.
nodes_refuse() {
    local i
    eventually shows '^2 2 2$' node_pods 'status.containerStatuses[0].lastState.terminated.exitCode'
    for i in 0 1 2; do
        eventually shows "A restore has replaced this volume.*ConfigMap $1$" q logs "nsquorum-$i"
    done
    same 'false false false' "$(node_pods 'status.containerStatuses[0].ready')"
    echo "refused: $(q logs nsquorum-0)"
}

roll_back() { quietly h rollback main "$1"; }

# A new site, which has only the backups: the first revision begins a restore.
step_production_new_site() {
    local queue=rollback
    restricted_namespace "$queue"
    limit_by_quota
    write_values "backup: {enabled: true, schedule: '@yearly'}
clientNetworks: [all]"
    install_chart main --values "$chart/values-production.yaml" --wait
    healthy 3
    publish_ledger
    step_backup
    h uninstall main > /dev/null
    ready 0
    q delete secret/nsquorum pvc/data-nsquorum-{0,1,2} > /dev/null

    install_chart main --values "$chart/values-production.yaml" --set restore.generation=1,restore.enabled=true
    job_succeeds "$(restore_job)"
    upgrade_chart --set restore.enabled=false --wait
    healthy 3
    has_ledger
    # If the release owned it, Helm 3 could not give up the next restore by a rollback.
    q get configmap nsquorum-replaced-data -o yaml > "$work/replaced.yaml"
    same '' "$(sed -n /meta.helm.sh.release-name/p "$work/replaced.yaml")"
}

step_production_rollback() {
    local queue=rollback old restoring
    old=$(revision)
    event "a restore fails, and is given up"
    upgrade_chart --set restore.generation=2,restore.enabled=true,restore.from=/backups/missing
    job_fails "$(restore_job)" missing
    refused 'which a restore has replaced' upgrade_chart --set 'restore.from=,restore.survivors={data-nsquorum-2}'
    roll_back "$old"
    q delete pvc data-2-nsquorum-0 > /dev/null
    healthy 3

    upgrade_chart --set restore.generation=2,restore.enabled=true
    restoring=$(revision)
    job_succeeds "$(restore_job)"
    upgrade_chart --set restore.enabled=false --wait
    healthy 3
    has_ledger
    publish_ledger

    event "two rollbacks lead to the replaced volumes"
    roll_back "$restoring"
    job_fails "$(restore_job)" 'is not empty'
    ready 0
    roll_back "$old"
    nodes_refuse nsquorum-replaced-data-1

    event "the way forward has all messages"
    q delete statefulset nsquorum > /dev/null
    upgrade_chart --set restore.generation=2 --wait
    healthy 3
    has_ledger

    event "the replaced volumes are used on purpose"
    q delete statefulset nsquorum --cascade=foreground > /dev/null
    roll_back "$old"
    nodes_refuse nsquorum-replaced-data-1
    q delete pvc data-2-nsquorum-{0,1,2} > /dev/null
    refused 'delete the ConfigMap nsquorum-replaced-data-1' upgrade_chart
    q delete configmap nsquorum-replaced-data-1 > /dev/null
    healthy 3
    upgrade_chart
    kubectl delete namespace "$queue" --wait=false > /dev/null
}
