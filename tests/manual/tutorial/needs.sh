# shellcheck shell=bash
# main.py follows the pages of the manual that show commands with their output.
use_nsquorum
python_library
