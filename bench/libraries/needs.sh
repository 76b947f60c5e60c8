# shellcheck shell=bash
# The libraries' rates beside those of pynsq and go-nsq: `tests/run bench/libraries/main.py`.
use_nsquorum
require_tools go java
python_client tests/nsq/interop/python/requirements.txt
export BENCH_PYNSQ_PYTHON="${client_python:?}"
python_library
java_library bench/libraries
go_library bench/compare/load
export BENCH_GO_LOAD="${library_go:?}"
go_library bench/libraries/go
export BENCH_CLASSPATH="${library_classpath:?}" BENCH_GO_LIBRARY="${library_go:?}"
