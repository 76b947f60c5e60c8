# shellcheck shell=bash
# driver.py moves three stock nsqds, their producers and their consumers to a cluster under traffic, turns on keys, and
# then breaks a link, a host and a leader. The test_*.py test its checker.
. tests/nsq/stock/needs.sh
python_client tests/nsq/interop/python/requirements.txt
