"""A worker with pynsq's default limit of attempts: with_pynsq.py ADDRESS TOPIC crashing|mended.

It collects batches of 50 invoices, and crashes at the one that is `broken`. Mended, it prints and finishes each.
"""

import os
import sys

import nsq

BATCH_SIZE = 50
batch = set()


def collect(message):
    message.enable_async()
    batch.add(message.body)
    if len(batch) == BATCH_SIZE and b"broken" in batch:
        os._exit(1)


def book(message):
    print("booked", message.body.decode(), flush=True)
    return True


if __name__ == "__main__":
    address, topic, version = sys.argv[1:]
    handler = book if version == "mended" else collect
    nsq.Reader(topic, "billing", handler, nsqd_tcp_addresses=[address], max_in_flight=BATCH_SIZE)
    nsq.run()
