# shellcheck shell=bash
# main.py checks the program against every earlier release. See README.md.
use_nsquorum
