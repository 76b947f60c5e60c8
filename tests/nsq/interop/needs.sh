# shellcheck shell=bash
# Stock NSQ clients: driver.py at a node, cluster_driver.py at a cluster of three whose leader is killed. README.md
# says what is checked. Only the toolchains of the chosen clients are installed.

# The folder's own tests are those of the checkers, which need no client.
[ ! -d "${named:?}" ] || return 0

clients=""
previous=""
for argument in "$@"; do
    case "$previous$argument" in
        --client=*) clients+=" ${argument#--client=}" ;;
        "--client "*) clients+=" $argument" ;;
    esac
    previous=""
    [ "$argument" != --client ] || previous="--client "
done
case " $* " in *" --part first "* | *" --part=first "*) clients=" go python node" ;; esac
is_chosen() { [[ "${clients:- all} " == *" $1 "* || "${clients:- all} " == *" all "* ]]; }

tools=()
for tool in node go java; do
    if is_chosen "$tool"; then tools+=("$tool"); fi
done
require_tools "${tools[@]}"
python_client tests/nsq/interop/python/requirements.txt
if is_chosen node; then node_client tests/nsq/interop/node; fi
if is_chosen go; then
    go_client tests/nsq/interop/go
    export INTEROP_GO="${client_go:?}"
fi
if is_chosen java; then
    java_client "$PWD/tests/nsq/interop/java"
    export INTEROP_JAVA="${client_java:?}"
fi

case " $* " in
    *" --nsqd-tcp-address"* | *" --help "* | *" -h "*) ;;
    *) use_nsquorum ;;
esac
