# shellcheck shell=bash
# Kubernetes with its machines, disks and images, and the clients.
: "${here:?}" "${base:?}" "${run:?}" "${work:?}" "${control:?}" "${binary:?}" "${client_go:?}" "${helm:?}"

step_up() {
    local i token
    mkdir -p "$work/bin"
    printf '#!/usr/bin/env bash\nexec %q run timeout --foreground 330 kube kubectl "$@"\n' "$here/cluster" \
        > "$work/bin/kubectl"
    printf '#!/usr/bin/env bash\nexec %q run timeout --foreground 330 %q "$@"\n' "$here/cluster" "$helm" \
        > "$work/bin/helm"
    chmod +x "$work"/bin/{kubectl,helm}
    "$here/../../deploy/image" "$binary" registry.example/nsquorum:1 "$work/nsquorum.tar"
    "$here/cluster" up 5 "$base/pause.tar" "$work/nsquorum.tar"
    for i in {1..5}; do
        "$here/cluster" on "node-$i" ctr -n k8s.io images tag registry.example/nsquorum:{1,2} > /dev/null
        kubectl label node "node-$i" "topology.kubernetes.io/zone=zone-$((i % 3))" > /dev/null
    done
    disks | kubectl create -f - > /dev/null
    cp -r "$here/../../deploy/kubernetes" "$work/"
    token=$(openssl rand -hex 32)
    cat > "$work/kubernetes/settings/settings.env" <<END
image=registry.example/nsquorum:1
storageClass=local
storageSize=5Gi
secret=$(openssl rand -hex 32)
otherSecret=$(openssl rand -hex 32)
token=$token
tokenHash=$(printf %s "$token" | openssl sha256 -r | cut -c1-64)
END
}

# A volume is used once. Each machine has enough, wherever the pods go.
disks() {
    local disk
    cat <<YAML
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: local}
provisioner: kubernetes.io/no-provisioner
volumeBindingMode: WaitForFirstConsumer
YAML
    for disk in {1..5}-{1..40}; do
        mkdir -p "$run/disks/$disk"
        cat <<YAML
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: disk-$disk}
spec:
  capacity: {storage: 10Gi}
  accessModes: [ReadWriteOnce]
  storageClassName: local
  local: {path: $run/disks/$disk}
  nodeAffinity:
    required:
      nodeSelectorTerms:
      - matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: ["node-${disk%-*}"]}]
YAML
    done
}

node_port() { q get service nsquorum-external -o "jsonpath={.spec.ports[?(@.port==$1)].nodePort}"; }

# On node-1, which lives through everything, with the cluster's names; and outside of all nodes, at a port of node-1.
step_clients() {
    q expose service nsquorum --name=nsquorum-external --type=LoadBalancer --dry-run=client -o yaml |
        q apply -f - > /dev/null
    [ -p "$work/inside" ] || mkfifo "$work/inside" "$work/outside"
    "$here/cluster" on node-1 "$client_go" --nsqd-tcp-address nsquorum.queue:4150 --http-address nsquorum.queue:4151 \
        --lookupd-http-address nsquorum-lookup.queue:4161 --tls-root-ca-file "$run/pki/ca.crt" --topic inside \
        < "$work/inside" > "$work/inside.out" 2> "$work/inside.log" &
    clients=($!)
    "$here/cluster" run "$client_go" --nsqd-tcp-address "${control}1:$(node_port 4150)" \
        --http-address "${control}1:$(node_port 4151)" --topic outside \
        < "$work/outside" > "$work/outside.out" 2> "$work/outside.log" &
    clients+=($!)
    client_places=(inside outside)
    exec 3> "$work/inside" 4> "$work/outside"
    eventually shows audit nsquorum channel list inside
    eventually shows audit nsquorum channel list outside
}

step_delivered() {
    local client where status=0
    [ -n "${clients:-}" ] || failed "the step 'clients' comes first, in the same run"
    exec 3>&- 4>&-
    for client in "${clients[@]}"; do wait "$client" || status=1; done
    clients=()
    for where in "${client_places[@]}"; do
        echo "clients $where the cluster:"
        cat "$work/$where.out"
    done
    [ $status = 0 ] || failed "messages are missing, or a producer has waited too long"
}
