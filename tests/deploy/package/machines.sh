# shellcheck shell=bash
# Sourced by the tests of the packages: containers of a fresh Debian 12 with systemd, in one network.

debian="${cache:?}/package-test/debian"
declare -A host_names=([1]=queue1 [2]=queue2 [3]=queue3 [4]=monitor) # each in the domain `example`
declare -A inits=() # machine -> process id of its systemd

is() { [ "$1" = "$2" ] || fail "FAILED in line ${BASH_LINENO[0]}: expected '$2', got '$1'"; }
refused() { if "$@" >/dev/null 2>&1; then fail "FAILED: this succeeded: $*"; fi; }

install_container_tools() {
    { command -v debootstrap && command -v systemd-nspawn && command -v ip && command -v pgrep; } >/dev/null ||
        install_packages debootstrap systemd-container iproute2 procps
}

make_debian() {
    [ ! -d "$debian" ] || return 0
    echo "making a Debian 12"
    rm -rf "$debian.new"
    mkdir -p "$debian.new"
    unshare --mount debootstrap --variant=minbase --include=systemd,man-db bookworm "$debian.new" >"$debian.log" 2>&1 ||
        fail "$(tail "$debian.log")"
    rm "$debian.new"/var/cache/apt/archives/*.deb
    : >"$debian.new/etc/machine-id"
    mv "$debian.new" "$debian"
}

# This process's control groups in the hierarchies that systemd manages.
systemd_cgroups() {
    sed -n 's#^[0-9]*:name=systemd:#/sys/fs/cgroup/systemd#p' /proc/self/cgroup
    findmnt --noheadings --first-only --types cgroup2 --output TARGET | while read -r mount; do
        echo "$mount$(sed -n 's/^0:://p' /proc/self/cgroup)"
    done
}

# await COMMAND...: until it succeeds.
await() {
    local deadline=$((SECONDS + 90)) output
    until output="$("$@" 2>&1)"; do
        [ $SECONDS -lt $deadline ] || fail "FAILED: $*: $output"
        sleep 0.2
    done
}

# on MACHINE COMMAND...: as root.
on() {
    nsenter --target "${inits[$1]}" --all \
        env -i PATH=/usr/local/bin:/usr/sbin:/usr/bin DEBIAN_FRONTEND=noninteractive "${@:2}"
}

# In a network namespace and a mount namespace of the test's own.
make_network() {
    mount -t tmpfs tmpfs /run
    ip link add switch up type bridge
}

# hosts_file [MACHINE]: like Debian's installer, it gives the machine's own name the address 127.0.1.1.
hosts_file() {
    local n address
    echo '127.0.0.1 localhost'
    for n in "${!host_names[@]}"; do
        address="10.33.0.$n"
        [ "$n" != "${1:-}" ] || address=127.0.1.1
        echo "$address ${host_names[$n]}.example ${host_names[$n]}"
    done
}

# boot MACHINE: the folder $work/given is its /mnt.
boot() {
    local root="${work:?}/machine-$1" group container
    cp -a --reflink=auto "$debian" "$root"
    echo "${host_names[$1]}" >"$root/etc/hostname"
    hosts_file "$1" >"$root/etc/hosts"
    ip netns add "queue$1"
    ip link add "queue$1" up master switch type veth peer eth0 netns "queue$1"
    ip -n "queue$1" address add "10.33.0.$1/24" dev eth0
    ip -n "queue$1" link set eth0 up
    ip -n "queue$1" link set lo up
    (
        for group in $(systemd_cgroups); do
            mkdir -p "$group/${work##*/}/$1"
            echo 0 >"$group/${work##*/}/$1/cgroup.procs"
        done
        exec systemd-nspawn --boot --directory "$root" --register=no --keep-unit --link-journal=no --resolv-conf=off \
            --console=read-only --network-namespace-path "/run/netns/queue$1" --bind-ro "$work/given:/mnt"
    ) </dev/null >"$root.log" 2>&1 &
    container=$!
    (await pgrep --parent $container --exact systemd) || fail "$(tail "$root.log")"
    inits[$1]="$(pgrep --parent $container --exact systemd)"
    await on "$1" systemctl is-active multi-user.target
}

# After the machines have ended.
remove_machines() {
    local group
    for group in $(systemd_cgroups); do
        find "$group/${work##*/}" -depth -type d -exec rmdir {} + 2>/dev/null || true
    done
    rm -rf "$work"
}
