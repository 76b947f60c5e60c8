# shellcheck shell=bash
# From the last release's chart and program to these under the hold, back, and forward for good, in the namespace
# `rollback`. The clients work throughout, and the channel `ledger` keeps all their messages until the end.
: "${work:?}" "${binary:?}" "${chart:?}" "${previous:?}"

# The cluster's level and those that the nodes have announced: one line if all are the same.
feature_levels() { nsquorum status --json | grep -o '"feature_level":[0-9]*' | cut -d: -f2 | sort -nu; }
has_old_level() { [ "$(feature_levels)" = "$(< "$work/old-level")" ]; }

# No node holds the level, and the cluster has the level of its nodes. Two releases may have the same level.
is_upgrade_finished() {
    local status
    status=$(nsquorum status --json) && [[ $status != *level_held* ]] && [ "$(feature_levels | wc -l)" = 1 ]
}

# With --reuse-values, the values that the last release's chart lacks are missing.
upgrade_reusing() { quietly h upgrade main "$chart" --reuse-values "$@"; }

# all_run PROGRAM: waits for the rollout.
all_run() {
    local i
    rolled_out
    healthy 3
    for i in 0 1 2; do same "$("$1" --version)" "$(q exec "nsquorum-$i" -- nsquorum --version)"; done
    # Each program must know the dedup key that the first has stored.
    nsquorum pub inside repeated
}

stop_hook_waits() {
    local machine before
    machine=$(machine_of 0)
    event "pod 2 is told to stop while pod 0 is down"
    kubectl cordon "$machine" > /dev/null # its volume is there, so it can start nowhere else
    q delete pod nsquorum-0 > /dev/null
    before=$(container_of 2)
    q delete pod nsquorum-2 --wait=false > /dev/null
    sleep 50 # a hook that fails ends after 3 s, and the node drains and stops within 45 s
    same "$before" "$(container_of 2)"
    kubectl uncordon "$machine" > /dev/null
    healthy 3
}

step_rollback_install() {
    local queue=rollback
    restricted_namespace "$queue"
    issue_certificate 01
    write_values 'tls: {enabled: true, required: true}
accounts: {enabled: true}
topics: |
  [topics.inside]
  dedup_key = "body"
  [topics.inside.channels.audit]
  [topics.inside.channels.ledger]'
    chart=$previous/helm/nsquorum install_chart main --set image.tag=previous \
        --values "$previous/helm/nsquorum/values-production.yaml"
    all_run "$NSQUORUM_OTHER_BINARY"
    feature_levels > "$work/old-level"
    start_tls_clients --retry --token "$(secret_key nsquorum token)"
    eventually shows audit nsquorum client list
}

step_rollback_hold() {
    local queue=rollback
    event "the chart and the program are upgraded under the hold"
    upgrade_reusing --set-string image.tag=1 --set "holdFeatureLevel=$(< "$work/old-level")"
    all_run "$binary"
    eventually shows level_held nsquorum status --json
    stop_hook_waits
    has_old_level
}

step_rollback_return() {
    local queue=rollback
    event "Helm rolls back"
    quietly h rollback main 1
    all_run "$NSQUORUM_OTHER_BINARY"
    has_old_level
}

step_rollback_old_image() {
    local queue=rollback
    event "only the chart is upgraded"
    upgrade_reusing --set "holdFeatureLevel=$(< "$work/old-level")"
    all_run "$NSQUORUM_OTHER_BINARY"
    stop_hook_waits
}

step_rollback_finish() {
    local queue=rollback
    event "the program is upgraded under the reused hold"
    upgrade_chart --set-string image.tag=1
    all_run "$binary"
    has_old_level
    event "the upgrade is finished"
    upgrade_reusing --set holdFeatureLevel=0
    all_run "$binary"
    eventually is_upgrade_finished
}

messages_of() { sed -n "s/^figure: $1: \([0-9]*\) messages.*/\1/p" "$work/inside.out"; }

step_rollback_ledger() {
    # shellcheck disable=SC2034 # for `q`
    local queue=rollback producer count
    # A doubled message would push this one out of those that are read.
    nsquorum pub inside last
    count=$(($(messages_of go-nsq) + $(messages_of HTTP) + 2))
    nsquorum tail inside --channel ledger --consume -n "$count" > "$work/ledger"
    same 'repeated last' "$(sed -n '1p; $p' "$work/ledger" | xargs)"
    for producer in go-nsq HTTP; do
        sed -n "s/^$producer //p" "$work/ledger" | diff - <(seq 0 $(($(messages_of "$producer") - 1)))
    done
    echo "figure: $count messages are stored once and in order"
}
