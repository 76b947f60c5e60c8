# shellcheck shell=bash
# Three nodes in network namespaces, with sick disks and links, or healthy under strain. `main.py --help` names the
# scenes. NSQUORUM_OTHER_BINARY may name another release, which then plays the scenes of false-verdicts too.

# require_feature NAME SCRIPT: ends the run if the script fails in namespaces of its own.
require_feature() {
    local why
    why=$(unshare --net --mount sh -ec "$2" 2>&1) && return
    echo "NOT RUN: sick nodes and false verdicts: needs kernel feature $1, as root ($why)"
    exit 0
}

use_nsquorum
require_feature network-namespaces 'mount -t tmpfs tmpfs /run; echo 1 >/proc/sys/net/ipv4/ip_forward'
require_tools go
command -v tc >/dev/null || install_packages iproute2
command -v nft >/dev/null || install_packages nftables
command -v cc >/dev/null || install_packages gcc libc6-dev
require_feature veth 'ip link add name try0 type veth peer name try1'
require_feature nftables 'nft add table ip try'
require_feature tbf 'tc qdisc add dev lo root tbf rate 1mbit burst 8k latency 100ms'
require_feature tun 'ip tuntap add dev try0 mode tun'

# Runs that start together would write the same files.
mkdir -p "${clients_cache:?}"
{
    flock 9
    go_client "${suite:?}/clients"
    slow_disk="$clients_cache/slow-disk-$(content_hash "$suite/slow_disk.c").so"
    if [ ! -f "$slow_disk" ]; then
        cc -Wall -Werror -shared -fPIC -o "$slow_disk.new" "$suite/slow_disk.c" -ldl
        mv "$slow_disk.new" "$slow_disk"
    fi
} 9>"$clients_cache/sick.lock"

export SICK_CLIENTS="${client_go:?}" SICK_SLOW_DISK="$slow_disk"
