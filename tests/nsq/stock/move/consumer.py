"""A pynsq consumer that appends each body to a file before it finishes the message. Consumers can share the file.

consumer.py CHANNEL FILE LOOKUP_ADDRESS...
"""

import sys
import zlib

import nsq

from invoices import TOPIC

# One invoice of so many fails at its first attempt. Without order per key, later invoices overtake it.
FAILING_ONE_IN = 25
RETRY_AFTER_MS = 200


def consume(channel, file, lookups):
    def handle(message):
        if message.attempts == 1 and zlib.crc32(message.body) % FAILING_ONE_IN == 0:
            message.requeue(time_ms=RETRY_AFTER_MS, backoff=False)
        else:
            file.write(message.body + b"\n")
            message.finish()

    nsq.Reader(
        topic=TOPIC,
        channel=channel,
        message_handler=handle,
        lookupd_http_addresses=lookups,
        lookupd_poll_interval=1,
        max_in_flight=60,
        max_tries=0,
        # What a restarted consumer held comes again only after so many seconds.
        msg_timeout=5,
    )
    nsq.run()


if __name__ == "__main__":
    with open(sys.argv[2], "ab", buffering=0) as processed:
        consume(sys.argv[1], processed, sys.argv[3:])
