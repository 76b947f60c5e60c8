# shellcheck shell=bash
# The Helm chart with TLS, accounts and encryption, in the namespace `chart`.
: "${here:?}" "${run:?}" "${work:?}" "${client_go:?}"
chart=$here/../../deploy/helm/nsquorum

h() { helm --namespace "$queue" "$@"; }
install_chart() { quietly h install "$1" "$chart" --values "$work/values.yaml" "${@:2}"; }
upgrade_chart() { quietly h upgrade main "$chart" --reset-then-reuse-values "$@"; }

# Shows the command's output only if it fails.
quietly() {
    "$@" > "$work/helm.log" 2>&1 && return
    cat "$work/helm.log" >&2
    return 1
}

# Helm 4 does not otherwise change a field that kubectl has set.
upgrade_after_kubectl() {
    if shows force-conflicts helm upgrade --help; then upgrade_chart --force-conflicts "$@"; else upgrade_chart "$@"; fi
}

revision() { h status main | sed -n 's/^REVISION: //p'; }
secret_key() { q get secret "$1" -o "jsonpath={.data.$2}" | base64 -d; }
secrets() { q get secret nsquorum nsquorum-accounts -o 'jsonpath={.items[*].metadata.uid} {.items[*].data}'; }
node_pods() { q get pods -l app.kubernetes.io/name=nsquorum -o "jsonpath={.items[*].$1}"; }
rolled_out() { q rollout status statefulset/nsquorum --timeout=300s > /dev/null; }

write_values() {
    cat > "$work/values.yaml" <<YAML
image: {repository: registry.example/nsquorum, tag: "1"}
storage: {className: local, size: 5Gi}
env: {NSQUORUM_MEMORY_BUDGET: 64MiB}
$1
YAML
}

step_chart_install() {
    local queue=chart shop tokens
    sed "s/nsquorum/$queue/" "$work/kubernetes/base/namespace.yaml" | kubectl apply -f - > /dev/null
    issue_certificate 01
    q create secret generic nsquorum-encryption --from-literal="keys=$(openssl rand -hex 32)" > /dev/null
    write_values 'tls: {enabled: true, required: true}
accounts: {enabled: true}
encryption: {enabled: true}'
    install_chart main
    refused 'already holds the release main' install_chart second

    # The clients' tokens lie beside the tokens file only so that commands in a pod can show them.
    shop=$(openssl rand -hex 32)
    tokens="$(secret_key nsquorum-accounts tokens)
shop team $(printf %s "$shop" | sha256sum | cut -c1-64) publish=inside consume=inside/audit create=inside"
    q create secret generic nsquorum-accounts --from-literal={"tokens=$tokens","shop=$shop",stranger=guess} \
        --dry-run=client -o yaml | q replace -f - > /dev/null
    healthy 3
    # A change of the pod makes the kubelet look at the Secret now, and not within a minute.
    q annotate pods --all "accounts=$EPOCHSECONDS" > /dev/null

    eventually has_encrypted_nodes 3
    eventually shows TLS_REQUIRED plain_http GET /stats
    eventually shows token as_account stranger pub ledger hello
    # Nobody consumes these before the chart is installed again.
    seq 1000 | q exec -i nsquorum-0 -- nsquorum pub ledger --lines
}

knows_shop() { q exec "nsquorum-$1" -- nsquorum pub inside hello --token-file /etc/nsquorum-accounts/shop; }

step_chart_clients() {
    local queue=chart i shop
    shop=$(secret_key nsquorum-accounts shop)
    for i in 0 1 2; do eventually knows_shop "$i"; done
    start_tls_clients --token "$shop"
    eventually shows shop nsquorum client list
}

# start_tls_clients FLAG...: the step `delivered` ends them.
start_tls_clients() {
    [ -p "$work/inside" ] || mkfifo "$work/inside" "$work/outside"
    SSL_CERT_FILE=$run/pki/ca.crt "$here/cluster" on node-1 "$client_go" "$@" \
        --nsqd-tcp-address "nsquorum.$queue:4150" --http-address "nsquorum.$queue:4152" \
        --lookupd-http-address "https://nsquorum.$queue:4152" --tls-root-ca-file "$run/pki/ca.crt" --topic inside \
        < "$work/inside" > "$work/inside.out" 2> "$work/inside.log" &
    # shellcheck disable=SC2034 # for the step `delivered`
    clients=($!) client_places=(inside)
    exec 3> "$work/inside" 4> /dev/null
}

step_chart_upgrade() {
    local queue=chart before fewest=3 state
    before=$(secrets)
    refused 'need a Secret nsquorum with the key other-secret' upgrade_chart --set secret.acceptOther=true
    refused 'Enlarging volumes' upgrade_chart --set storage.size=10Gi

    event "the chart is upgraded to another image"
    upgrade_chart --set-string image.tag=2
    local deadline=$((SECONDS + 300))
    until [ "${state:-}" = 3/3 ]; do
        [ $SECONDS -lt $deadline ] || failed "in time: the rollout"
        sleep 0.5
        state=$(serving_pods)
        [ "${state%/*}" -ge "$fewest" ] || fewest=${state%/*}
    done
    same 2 "$fewest"
    same "$before" "$(secrets)"
}

# Prints SERVING/UPGRADED: how many pods are ready and not being deleted, and how many of those have the second image.
serving_pods() {
    local pod='{.spec.containers[0].image} {.status.containerStatuses[0].ready}{.metadata.deletionTimestamp}'
    q get pods -l app.kubernetes.io/name=nsquorum -o "jsonpath={range .items[*]}$pod{\"\\n\"}{end}" |
        awk '$2 == "true" { serving++; upgraded += $1 ~ /:2$/ } END { print serving + 0 "/" upgraded + 0 }'
}

step_chart_scale() {
    local queue=chart with_three before
    with_three=$(revision)
    before=$(node_pods metadata.uid)
    event "the chart gets five pods"
    upgrade_chart --set replicas=5
    healthy 5
    refused 'scale-down 3 --namespace chart' upgrade_chart --set replicas=3
    refused 'use deploy/kubernetes/scale-down' h rollback main "$with_three"
    are_ready 5 "$queue"

    event "five pods become three"
    scale_down 3 > "$work/scale-down.log"
    upgrade_chart --set replicas=3
    healthy 3
    same "$before" "$(node_pods metadata.uid)"
}

has_ledger() { nsquorum tail ledger --channel me --consume -n 1000 | sort -n | diff - <(seq 1000); }

step_chart_reinstall() {
    local queue=chart before ids
    before=$(secrets)
    ids=$(node_ids)
    h uninstall main > /dev/null
    refused 'the claim data-nsquorum-2 exists' install_chart main --set replicas=1
    ready 0
    install_chart main
    healthy 3
    same "$before" "$(secrets)"
    same "$ids" "$(node_ids)"
    has_ledger
}

step_chart_remove() {
    local queue=chart
    h uninstall main > /dev/null
    q delete secret nsquorum > /dev/null
    refused 'its Secret nsquorum is missing' install_chart main
    kubectl delete namespace "$queue" --wait=false > /dev/null
}

# The steps below run only with --chart.

set_secrets() { q patch secret nsquorum --patch "{\"stringData\": {\"secret\": \"$1\", \"other-secret\": \"$2\"}}"; }

step_chart_secret() {
    local queue=chart old new first before
    old=$(secret_key nsquorum secret)
    new=$(openssl rand -hex 32)
    first=$(revision)
    event "the cluster's secret is changed"
    set_secrets "$old" "$new" > /dev/null
    upgrade_chart --set secret.acceptOther=true
    rolled_out
    set_secrets "$new" "$old" > /dev/null
    q rollout restart statefulset/nsquorum > /dev/null
    rolled_out

    # The third round, as a rollback to the time of the old secret.
    before=$(secrets)
    quietly h rollback main "$first"
    rolled_out
    healthy 3
    same "$before" "$(secrets)"
}

# The volumes themselves cannot grow here. After `rollout restart`, the pods would restart to drop its annotation.
step_chart_storage_size() {
    local queue=chart before
    before=$(node_pods metadata.uid)
    q delete statefulset nsquorum --cascade=orphan > /dev/null
    upgrade_chart --set storage.size=10Gi
    rolled_out
    same "$before" "$(node_pods metadata.uid)"
}

step_chart_jobs() {
    local queue=chart attempts
    for attempts in 8 9; do
        printf '[topics.invoices.channels.billing]\nmax_attempts = %s\n' "$attempts" > "$work/topics.toml"
        upgrade_chart --set-file "topics=$work/topics.toml"
        eventually shows "max_attempts = \"$attempts\"" nsquorum topic export invoices
    done
    seq 1000 | q exec -i nsquorum-0 -- nsquorum pub ledger --lines
    upgrade_chart --set topics= --set backup.enabled=true --set backup.schedule=@yearly
    step_backup
    upgrade_chart --set restorePoints.enabled=true --set restorePoints.every=10s
    eventually shows 'Last restore point' nsquorum status
    # The step `chart_restore` needs the claim to survive this.
    upgrade_chart --set restorePoints.enabled=false --set backup.enabled=false
    upgrade_chart --set backup.enabled=true
}

step_chart_restore() {
    local queue=chart
    restore_first_volume
    q scale statefulset nsquorum --replicas=1 > /dev/null
    ready 1
    scale_up 3
    has_ledger
    upgrade_after_kubectl --set replicas=4
    healthy 4
}

# A single node in a namespace that Helm creates, grown to three in one upgrade.
step_chart_one() {
    local queue=chart-one
    write_values 'replicas: 1'
    refused 'Say who may publish' install_chart main --create-namespace
    install_chart main --create-namespace --set 'clientNetworks={10.244.0.0/16}'
    healthy 1
    seq 1000 | q exec -i nsquorum-0 -- nsquorum pub ledger --lines
    upgrade_chart --set replicas=3
    rolled_out
    healthy 3
    has_ledger
}

# apply_chart FLAG...: as Argo CD does, so without the chart's checks.
apply_chart() {
    h template main "$chart" --values "$work/values.yaml" --values "$chart/values-production.yaml" \
        --set secret.create=false --show-only templates/statefulset.yaml "$@" |
        q apply --server-side --force-conflicts --field-manager=helm -f - > /dev/null
}

step_chart_pins() {
    local queue=chart-pins others began
    write_values 'clientNetworks: [all]'
    install_chart main --create-namespace --values "$chart/values-production.yaml" --set accounts.enabled=true
    healthy 3
    eventually shows require-accounts=true nsquorum status
    refused 'has pinned: require-accounts' upgrade_chart --set accounts.enabled=false

    event "accounts are dropped without the chart's checks"
    others=$(q get pods nsquorum-0 nsquorum-1 -o 'jsonpath={.items[*].metadata.uid}')
    apply_chart
    eventually shows 'nsquorum-2 does not serve' nsquorum status
    shows 'unpin require-accounts' q logs nsquorum-2
    # Longer than the liveness probe needs to restart a container.
    refused 'timed out' q rollout status statefulset/nsquorum --timeout=40s
    same 'true true false' "$(node_pods 'status.containerStatuses[0].ready')"
    same '0 0 0' "$(node_pods 'status.containerStatuses[0].restartCount')"
    same "$others" "$(q get pods nsquorum-0 nsquorum-1 -o 'jsonpath={.items[*].metadata.uid}')"
    seq 1000 | q exec -i nsquorum-0 -- nsquorum pub ledger --lines

    event "the values are put back"
    began=$SECONDS
    apply_chart --set accounts.enabled=true
    rolled_out
    healthy 3
    echo "cured after $((SECONDS - began)) s"
    has_ledger

    event "accounts are dropped on purpose"
    upgrade_after_kubectl --set accounts.enabled=false --set 'unpin={require-accounts}'
    rolled_out
    upgrade_after_kubectl --set-json 'unpin=[]'
    rolled_out
    healthy 3
    shows audit-topic=nsquorum-audit nsquorum status
    if shows require-accounts nsquorum status; then failed "the pin is gone"; fi
}
