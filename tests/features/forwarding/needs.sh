# shellcheck shell=bash
# A forwarding node and its cluster, on real nodes. Three modules run only when they are named, and need
# NSQUORUM_OTHER_BINARY:
# - prove_upgrade upgrades a cluster under a backlog. The other program is a release without POST /forward.
# - prove_releases pairs hosts and clusters of two releases. build/prove.sh names the release for each class.
# - prove_way_back goes back to the other program from a held level.
use_nsquorum
python_client tests/nsq/interop/python/requirements.txt
export files_at_once=3
