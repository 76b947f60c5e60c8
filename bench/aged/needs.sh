# shellcheck shell=bash
# A cluster that is a week old: `tests/run bench/aged/main.py --help`.
use_nsquorum
require_tools go
python_library
go_library bench/compare/load
PYTHONPATH+=":$PWD/bench/compare"
export NSQUORUM_COMPARE_LOAD="${library_go:?}"
export NSQUORUM_AGING="${NSQUORUM_AGING:-$(dirname "$NSQUORUM_BIN")/nsquorum-aging}"
