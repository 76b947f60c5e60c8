# shellcheck shell=bash
# Accounts, the encryption key, the second secret and the topics file together, in the namespace `queue`.
: "${work:?}"

# The clients' tokens lie beside the tokens file only so that commands in a pod can show them.
create_team_secrets() {
    local shop tokens
    shop=$(openssl rand -hex 32)
    tokens="$(q get secret nsquorum -o 'jsonpath={.data.tokens}' | base64 -d)
shop team $(printf %s "$shop" | openssl sha256 -r | cut -c1-64) publish=invoices"
    q create secret generic nsquorum-accounts --from-literal={"tokens=$tokens","shop=$shop",stranger=guess} > /dev/null
    q create secret generic nsquorum-encryption --from-literal="keys=$(openssl rand -hex 32)" > /dev/null
}

as_account() { nsquorum "${@:2}" --token-file "/etc/nsquorum-accounts/$1"; }
has_encrypted_nodes() { [ "$(nsquorum status --json | grep -o '"encryption_key":"' | wc -l)" = "$1" ]; }

# Restores the plain backup of the step `backup` with a key, which encrypts all volumes at once.
step_teams() {
    local components=(tls-required accounts encryption other-secret)
    create_team_secrets
    apply_with_pods 0 "${components[@]}"
    restore_with "${components[@]}"
    eventually has_encrypted_nodes 3

    overlay three zones scale-guard backup topics "${components[@]}"
    printf '[topics.invoices.channels.billing]\nmax_attempts = 8\n' > "$work/queue/topics.toml"
    echo 'configMapGenerator: [{name: nsquorum-topics, files: [topics.toml]}]' >> "$work/queue/kustomization.yaml"
    kubectl apply -k "$work/queue" > /dev/null
    job_succeeds nsquorum-topics
    eventually shows 'max_attempts = "8"' nsquorum topic export invoices

    as_account shop pub invoices hello
    refused publish=ledger as_account shop pub ledger hello
    refused token as_account stranger pub invoices hello
    same hello "$(nsquorum tail invoices --channel billing --consume -n 1)"
    step_backup
}

restore_points() { q logs deployment/nsquorum-backup | sed -n '/points.*Z.json/p' | wc -l; }
has_restore_points() { [ "$(restore_points)" -ge "$1" ]; }

# Follows `teams`, which has consumed the ledger. So only a restore point has the messages that restore_with expects.
step_restore_points() {
    local components=(restore-points tls-required accounts encryption other-secret)
    q create secret generic nsquorum-backup --from-literal=EVERY=10s > /dev/null
    apply_with_pods 3 "${components[@]}"
    eventually shows 'Last restore point' nsquorum status
    seq 1000 | q exec -i nsquorum-0 -- nsquorum pub ledger --lines
    # The next point may have begun already.
    eventually has_restore_points $(($(restore_points) + 2))
    q scale deployment nsquorum-backup --replicas=0 > /dev/null
    restore_with "${components[@]}"
}
