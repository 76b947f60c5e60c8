# shellcheck shell=bash
# Accounts, the topics file, changing secrets, encryption and the log, on real nodes. NSQUORUM_OTHER_BINARY may name the
# previous release, which then founds the plain cluster that becomes an encrypted one, and that of prove_upgrade.
use_nsquorum
require_tools node go
python_client tests/nsq/interop/python/requirements.txt
node_client tests/nsq/interop/node
go_client tests/nsq/interop/go
export NSQUORUM_OTHER_BINARY="${NSQUORUM_OTHER_BINARY:-$NSQUORUM_BIN}" INTEROP_GO="${client_go:?}"
PYTHONPATH+=":$PWD/tests/nsq/interop"
export files_at_once=3
