# shellcheck shell=bash
# nsquorum beside NSQ's own programs. Each *_differential.py asks both the same, and compares the answers.
# tools.py drives stock nsqadmin and the stock tools, on one node and on a cluster of three.
. tests/nsq/stock/programs.sh
use_nsquorum
require_tools go
stock_programs
export STOCK_PROGRAMS="$stock_bin"
