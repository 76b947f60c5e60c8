# shellcheck shell=bash
# Sourced by whatever needs more than Debian's smallest installation.

# disable_service NAME: Debian starts a package's server at once and at each boot. The tests start their own.
disable_service() {
    if [ -d /run/systemd/system ]; then
        systemctl disable --now "$1"
    else
        invoke-rc.d "$1" stop
        update-rc.d "$1" disable
    fi >/dev/null 2>&1 || echo "The service $1 may be running. The tests do not need it." >&2
}

# install_packages PACKAGE...: installs them as root; else says at once what to ask for. Fails if they are not there afterwards.
install_packages() {
    [ $# -gt 0 ] || return 0
    local line="apt-get install -y --no-install-recommends $*"
    if [ "$(id -u)" = 0 ] && command -v apt-get >/dev/null; then
        echo "installing $* (some minutes)" >&2
        apt-get update -qq >&2 && DEBIAN_FRONTEND=noninteractive $line >/dev/null && {
            [[ " $* " != *" prometheus "* ]] || disable_service prometheus
            [[ " $* " != *" nginx-light "* ]] || disable_service nginx
            return
        }
        echo "This failed: $line" >&2
        return 1
    fi
    cat >&2 <<TEXT
Packages are missing. These are their names in Debian: $*
Install them as root, or ask the administrator of this machine to:

    apt-get update && $line

TEXT
    return 1
}
