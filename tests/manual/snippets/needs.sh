# shellcheck shell=bash
# The snippets of docs/clients.md, the rules of docs/keys.md, and stock tools and default clients on topics with
# settings.
. tests/nsq/stock/needs.sh
require_tools node java
command -v curl >/dev/null || install_packages curl
command -v jq >/dev/null || install_packages jq
python_client tests/nsq/interop/python/requirements.txt
node_client tests/nsq/interop/node
java_client "$PWD/tests/nsq/interop/java"
GSON_JAR=$(echo "${client_java:?}"/jars/gson-*.jar)
export GSON_JAR
PYTHONPATH+=":$PWD/tests/nsq/stock"
