# shellcheck shell=bash
# Certificates, backups and the restore, in the namespace `queue`.
: "${here:?}" "${run:?}" "${work:?}" "${queue:?}"

issue_certificate() { # SERIAL
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=nsquorum -set_serial "$1" \
        -CA "$run/pki/ca.crt" -CAkey "$run/pki/ca.key" -keyout "$work/tls.key" -out "$work/tls.crt" \
        -addext "subjectAltName=DNS:nsquorum,DNS:nsquorum.$queue,DNS:*.nsquorum-headless.$queue.svc" \
        -addext basicConstraints=CA:FALSE 2> "$work/openssl.log"
    q create secret generic nsquorum-tls --from-file={"$work/tls.crt","$work/tls.key","$run/pki/ca.crt"} \
        --dry-run=client -o yaml | q apply -f - > /dev/null
}

serial_of() {
    "$here/cluster" on node-1 timeout 10 openssl s_client -connect "nsquorum-$1.nsquorum-headless.queue.svc:4152" \
        < /dev/null | openssl x509 -noout -serial
}

containers() { q get pods -o 'jsonpath={.items[*].status.containerStatuses[*].containerID}'; }

step_certificate() {
    local i before
    before=$(containers)
    eventually shows serial=01 serial_of 0
    event "the certificate is renewed"
    issue_certificate 02
    # A change of the pod makes the kubelet look at the Secret now, and not within a minute.
    q annotate pods --all --overwrite "renewed=$EPOCHSECONDS" > /dev/null
    for i in 0 1 2; do eventually shows serial=02 serial_of $i; done
    same "$before" "$(containers)"
}

# run_job NAME: runs the Job of the CronJob nsquorum-NAME, which must succeed at its first attempt.
run_job() {
    q delete job "$1" --ignore-not-found --cascade=foreground > /dev/null
    q create job "$1" --from="cronjob/nsquorum-$1" > /dev/null
    job_succeeds "$1"
}

job_succeeds() {
    eventually shows '^[1-9]' q get job "$1" -o 'jsonpath={.status.succeeded}{.status.failed}'
    same 1/ "$(q get job "$1" -o 'jsonpath={.status.succeeded}/{.status.failed}')"
}

step_backup() {
    event "a backup is made"
    run_job backup
    shows '^clean' q logs job/backup --container verify
    # The Job's pod is not among those that the Services and the disruption budget select.
    ready 3
}

step_backup_elsewhere() {
    q create secret generic nsquorum-backup --from-literal=BACKUPS=/backups/elsewhere > /dev/null
    step_backup
    shows /backups/elsewhere/ q logs job/backup --container backup
    q delete secret nsquorum-backup > /dev/null
}

# The restored cluster requires TLS, which saves the next step a restart.
step_restore() { restore_with tls-required; }

apply_with_pods() { # PODS COMPONENT...
    overlay three zones scale-guard backup "${@:2}"
    echo "replicas: [{name: nsquorum, count: $1}]" >> "$work/queue/kustomization.yaml"
    kubectl apply -k "$work/queue" > /dev/null
}

# Stops all pods, deletes their volumes, and restores the newest backup to a new volume of pod 0.
restore_first_volume() {
    q scale statefulset nsquorum --replicas=0 > /dev/null
    q delete pvc -l app.kubernetes.io/name=nsquorum > /dev/null
    q create -f - > /dev/null <<YAML
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data-nsquorum-0, labels: {app.kubernetes.io/name: nsquorum}}
spec: {accessModes: [ReadWriteOnce], storageClassName: local, resources: {requests: {storage: 10Gi}}}
YAML
    run_job restore
    q delete job restore > /dev/null
}

restore_with() { # COMPONENT...
    restore_first_volume
    apply_with_pods 1 "$@"
    ready 1
    scale_up 3
    q exec nsquorum-2 -- nsquorum tail ledger --channel me --consume -n 1000 | sort -n | diff - <(seq 1000)
}

step_tls_required() {
    apply three zones scale-guard backup tls-required
    q rollout status statefulset/nsquorum --timeout=300s > /dev/null
    eventually shows TLS_REQUIRED plain_http GET /stats
    nsquorum pub greetings hello
    same hello "$(nsquorum tail greetings --channel me --consume -n 1)"
}
