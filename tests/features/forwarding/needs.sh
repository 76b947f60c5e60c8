# shellcheck shell=bash
# A forwarding node and its cluster, on real nodes. Two modules run only when they are named, and need the previous
# release's program in NSQUORUM_OTHER_BINARY:
# - prove_releases pairs hosts and clusters of the two releases.
# - prove_way_back upgrades a cluster and its hosts under load, and goes back from a held level.
use_nsquorum
python_client tests/nsq/interop/python/requirements.txt
export files_at_once=3
