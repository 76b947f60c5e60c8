# shellcheck shell=bash
# A client that is generated from a node's openapi.json publishes, receives and settles.
use_nsquorum
PYTHONPATH+=":$PWD/tests/features/teams"
