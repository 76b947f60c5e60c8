# shellcheck shell=bash
# driver.py moves the data of stock nsqds into nsquorum and checks every message. Its full size is --count 100000.
. tests/nsq/stock/needs.sh
