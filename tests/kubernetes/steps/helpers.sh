# shellcheck shell=bash
# What the steps share. Their files lie with the cluster's, so that a later run can continue.
: "${here:?}" "${run:?}"
work=$run/work
PATH=$work/bin:$PATH # kubectl and helm
queue=queue          # the namespace of most steps; the chart's steps set their own

k() { kubectl -n nsquorum "$@"; } # deploy/kubernetes/three as it is
q() { kubectl -n "$queue" "$@"; } # an operator's own folder with components, or the chart
nsquorum() { q exec nsquorum-0 -- nsquorum "$@"; }
machine_of() { q get pod "nsquorum-$1" -o 'jsonpath={.spec.nodeName}'; }
setting() { sed -i "s#^$1=.*#$1=$2#" "$work/kubernetes/settings/settings.env"; }

failed() {
    local what=${1:-$BASH_COMMAND} namespace
    [ "$BASH_SUBSHELL" = 0 ] || exit 1
    {
        kubectl get pods --all-namespaces -o wide
        for namespace in nsquorum "$queue"; do
            kubectl -n "$namespace" events | tail -n 15
            kubectl -n "$namespace" logs -l app.kubernetes.io/name --all-containers --prefix --ignore-errors --tail=8
        done
        tail -n 10 "$work"/*.log
        echo "FAILED: $what"
    } >&2 || true
    exit 1
}

# refused TEXT COMMAND...: the command must fail and say so.
refused() {
    local text=$1 said
    shift
    if said=$("$@" 2>&1) || ! grep -q -- "$text" <<< "$said"; then
        failed "$* should be refused with '$text'; it said: $said"
    fi
    echo "refused: $text"
}

same() { [ "$1" = "$2" ] || failed "expected '$1', got '$2'"; }

# shows TEXT COMMAND...: whether the command prints this, whatever its exit code.
shows() { grep -q -- "$1" <<< "$("${@:2}" 2>&1 || true)"; }

eventually() {
    local deadline=$((SECONDS + 180))
    until "$@"; do
        [ $SECONDS -lt $deadline ] || failed "in time: $*"
        sleep 1
    done
}

# ready PODS [NAMESPACE]: waits until exactly so many pods exist, and all are ready.
ready() { eventually are_ready "$1" "${2:-$queue}"; }
are_ready() {
    local state='{range .items[*]}{.status.conditions[?(@.type=="Ready")].status}{.metadata.deletionTimestamp},{end}'
    [[ $(kubectl -n "$2" get pods -l app.kubernetes.io/name=nsquorum -o "jsonpath=$state") =~ ^(True,){$1}$ ]]
}

# healthy NODES: waits until so many pods are one cluster, which says OK.
healthy() {
    ready "$1"
    eventually has_nodes "$1"
    nsquorum status --wait=3m > "$work/status.log"
}
has_nodes() { [ "$(nsquorum node list --json | wc -l)" = "$1" ]; }

plain_http() { # METHOD PATH [BODY]
    local body=${3:-}
    printf '%s %s HTTP/1.0\r\nContent-Length: %s\r\n\r\n%s' "$1" "$2" ${#body} "$body" |
        "$here/cluster" on node-1 timeout 20 bash -c "exec 5<> /dev/tcp/nsquorum.$queue/4151 && cat >&5 && cat <&5"
}

# overlay BASE COMPONENT...: writes the operator's own folder. Without accounts, it admits all clients.
overlay() {
    [[ $* =~ accounts|open-clients ]] || set -- "$@" open-clients
    mkdir -p "$work/queue"
    cat > "$work/queue/kustomization.yaml" <<YAML
resources: [../kubernetes/$1]
namespace: queue
components: [$(for component in "${@:2}"; do printf '../kubernetes/components/%s, ' "$component"; done)]
patches:
- target: {kind: StatefulSet}
  patch: |
    - {op: add, path: /spec/template/spec/containers/0/env/-, value: {name: NSQUORUM_MEMORY_BUDGET, value: 64MiB}}
- target: {kind: CronJob}
  patch: |
    - {op: add, path: /spec/suspend, value: true} # whatever the time of day
YAML
}

apply() {
    overlay "$@"
    kubectl apply -k "$work/queue" > /dev/null
}

# Says what happens from now on, also to the clients if they run.
event() {
    echo "$(date -u +%T) $*"
    [ -n "${clients:-}" ] || return 0
    echo "$*" >&3
    echo "$*" >&4
}
