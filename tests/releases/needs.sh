# shellcheck shell=bash
# main.py opens the data of all releases, and compares the interface with the previous release. See README.md.
[ "${1:-}" = libraries ] || use_nsquorum
if [ "${1:-}" = libraries ] || [ "${1:-}" = record ]; then
    require_tools java go
    python_library
    java_library tests/clients/java
    : "${library_classpath:?}"
    export LIBRARY_CLASSES="${library_classpath%%:*}"
fi
