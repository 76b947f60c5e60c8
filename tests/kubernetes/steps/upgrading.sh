# shellcheck shell=bash
# From the last release's chart and manifests to these, and on to production.
: "${here:?}" "${work:?}" "${binary:?}" "${chart:?}"
previous=$work/previous

image_of_chart() { echo "registry.example/nsquorum:$(sed -n 's/^appVersion: //p' "$1/Chart.yaml")"; }

# Both images get the tags that their charts expect.
step_previous_release() {
    local release i
    release=$(printf '%s\n' "$here"/../releases/format-* | sort -V | tail -n 1)
    rm -rf "$previous"
    mkdir -p "$previous"
    git -C "$here/../.." archive "$(cat "$release/commit"):deploy" | tar --extract --directory "$previous"
    [ -n "${NSQUORUM_OTHER_BINARY:-}" ] ||
        echo "NOT RUN: the last release's program, which NSQUORUM_OTHER_BINARY names; its manifests get this one"
    "$here/../../deploy/image" "${NSQUORUM_OTHER_BINARY:-$binary}" "$(image_of_chart "$previous/helm/nsquorum")" \
        "$work/previous.tar"
    import_image "$work/previous.tar"
    for i in {1..5}; do
        # Until the version is raised, both charts expect the same tag.
        "$here/cluster" on "node-$i" ctr -n k8s.io images tag --force "$(image_of_chart "$previous/helm/nsquorum")" \
            registry.example/nsquorum:previous > /dev/null
        "$here/cluster" on "node-$i" ctr -n k8s.io images tag --force registry.example/nsquorum:1 \
            "$(image_of_chart "$chart")" > /dev/null
    done
}

# What an upgrade must keep.
identities() { node_ids && q get secret/nsquorum pvc/nsquorum-backup -o 'jsonpath={.items[*].metadata.uid}'; }

runs_in_production() {
    local i
    rolled_out
    healthy 3
    same '660 660 660' "$(node_pods spec.terminationGracePeriodSeconds)"
    for i in 0 1 2; do same "$("$binary" --version)" "$(q exec "nsquorum-$i" -- nsquorum --version)"; done
}

step_upgrade_chart() {
    local queue=upgraded before
    restricted_namespace "$queue"
    # The last release's program ignores the variable. This program needs it where it runs under that chart.
    quietly h install main "$previous/helm/nsquorum" --set backup.enabled=true,backup.schedule=@yearly \
        --set env.NSQUORUM_CLIENT_NETWORKS=all \
        --set image.repository=registry.example/nsquorum,storage.className=local,storage.size=5Gi
    healthy 3
    publish_ledger
    step_backup
    before=$(identities)
    start_clients

    event "the last release's chart is upgraded"
    refused 'clientNetworks={all}' h upgrade main "$chart" --reuse-values --set env.NSQUORUM_CLIENT_NETWORKS=
    quietly h upgrade main "$chart" --reuse-values --wait
    rolled_out
    healthy 3
    event "it gets the production values"
    quietly h upgrade main "$chart" --reuse-values --values "$chart/values-production.yaml" --wait
    runs_in_production
    step_delivered
    same "$before" "$(identities)"
    has_ledger
    step_backup
    kubectl delete namespace "$queue" --wait=false > /dev/null
}

# apply_folder BASE COMPONENT...: an operator's own folder. The paths are relative to $work.
apply_folder() {
    mkdir -p "$work/moved"
    cat > "$work/moved/kustomization.yaml" <<YAML
resources: [../$1]
namespace: moved
replicas: [{name: nsquorum, count: 3}]
components: [$(printf '../%s, ' kubernetes/components/open-clients "${@:2}")]
patches:
- target: {kind: CronJob}
  patch: |
    - {op: add, path: /spec/suspend, value: true} # whatever the time of day
YAML
    kubectl apply -k "$work/moved" > /dev/null
}

apply_production() { apply_folder kubernetes/production kubernetes/production/backup "${@/#/kubernetes/production/}"; }

step_move_manifests() {
    local queue=moved before
    setting image "$(image_of_chart "$previous/helm/nsquorum")"
    cp "$work/kubernetes/settings/settings.env" "$previous/kubernetes/settings/"
    apply_folder previous/kubernetes/three previous/kubernetes/components/backup
    healthy 3
    publish_ledger
    step_backup
    before=$(identities)
    start_clients

    event "the last release's manifests are moved to production"
    setting image "$(image_of_chart "$chart")"
    apply_production
    runs_in_production
    step_delivered
    same "$before" "$(identities)"
    has_ledger
}

# both_steps COMPONENT GENERATIONS: `kubectl apply` prunes nothing, so the StatefulSet and the Job are deleted here.
both_steps() {
    local job=nsquorum-restore-${2%%,*}
    setting generations "$2"
    apply_production "$1"
    q delete statefulset nsquorum > /dev/null
    job_succeeds "$job"
    q delete job "$job" > /dev/null
    apply_production restored
    healthy 3
    has_ledger
}

# switch_to GENERATIONS [COMPONENT]: a new StatefulSet, as after a revert through the first step of a restore.
switch_to() {
    q delete statefulset nsquorum --cascade=foreground > /dev/null
    setting generations "$1"
    apply_production "${@:2}"
}

# job_refuses COMPONENT GENERATIONS CAUSE: the Job fails, or cannot start. It and its claim are deleted.
job_refuses() {
    local generation=${2%%,*}
    setting generations "$2"
    apply_production "$1"
    eventually shows "$3" refusal_of "nsquorum-restore-$generation"
    q delete "job/nsquorum-restore-$generation" "pvc/data-$generation-nsquorum-0" > /dev/null
}

refusal_of() {
    q get pods -l "job-name=$1" -o 'jsonpath={.items[*].status.containerStatuses[0].state.waiting.message}'
    q logs "job/$1"
}

# Restores the backup that the last release has made.
step_restore_manifests() {
    local queue=moved before
    limit_by_quota
    printf 'generations=\nsurvivor=data-1-nsquorum-1\n' >> "$work/kubernetes/settings/settings.env"
    both_steps restoring 1,0

    publish_ledger
    healthy 3
    lose_volumes nsquorum-{0,2}
    both_steps recovering 2,1

    publish_ledger
    event "reverts lead to the replaced volumes, and forward again"
    switch_to 1,0 restored
    nodes_refuse nsquorum-replaced-data-1
    switch_to ''
    nodes_refuse nsquorum-replaced-data

    event "a restore names the wrong generation or survivor"
    q delete statefulset nsquorum --cascade=foreground > /dev/null
    setting generations 2,2
    apply_production recovering # its two claims share a machine, unlike those of a restore
    job_fails nsquorum-restore-2 'has been used'
    q delete job nsquorum-restore-2 > /dev/null
    job_refuses restoring 3,1 'an earlier restore has replaced'
    job_refuses restoring 4,3 'nsquorum-nodes-ran-in-generation-3" not found'
    job_refuses recovering 5,2 'A restore has replaced this volume.*nsquorum-replaced-data-1$'
    setting generations 2,1
    apply_production restored
    healthy 3
    has_ledger

    before=$(claims)
    kubectl delete -k "$work/moved" > /dev/null
    ready 0
    same "$before" "$(claims)"
    same Active "$(kubectl get namespace "$queue" -o 'jsonpath={.status.phase}')"
}
