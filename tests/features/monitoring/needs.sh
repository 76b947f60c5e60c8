# shellcheck shell=bash
# Checks deploy/monitoring with promtool, and with a Prometheus that scrapes real nodes.
if ! command -v prometheus >/dev/null || ! command -v promtool >/dev/null; then
    echo "NOT RUN: alerts and dashboard: needs prometheus and promtool (Debian's package prometheus)"
    exit
fi
use_nsquorum
