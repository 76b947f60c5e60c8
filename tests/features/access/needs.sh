# shellcheck shell=bash
# Who may do what: compare.py asks real nodes, and compares their answers with the tables in answers/.
use_nsquorum
