# shellcheck shell=bash
# main.py checks the program and the libraries against every earlier release. See README.md.
[ "${1:-}" = libraries ] || use_nsquorum
if [ "${1:-}" = libraries ] || [ "${1:-}" = record ]; then
    require_tools java
    python_library
    java_library tests/clients/java
    : "${library_classpath:?}"
    export LIBRARY_CLASSES="${library_classpath%%:*}"
fi
