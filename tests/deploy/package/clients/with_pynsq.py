"""Publishes BODY as the shop, then prints and finishes billing's messages: with_pynsq.py OPTIONS BODY"""

import asyncio
import sys
from pathlib import Path

import nsq

OPTIONS, BODY = sys.argv[1:]


def options_of(account):
    return eval(f"dict({OPTIONS})", {"token": Path(f"{account}.token").read_text()})


async def publish():
    writer = nsq.Writer(["queue2.example:4150"], **options_of("shop"))
    while not writer.conns:
        await asyncio.sleep(0.1)
    answer = asyncio.get_running_loop().create_future()
    writer.pub("invoices", BODY.encode(), callback=lambda _, result: answer.set_result(result))
    if await answer != b"OK":
        sys.exit(f"the publish failed: {answer.result()}")


def handle(message):
    print(message.body.decode(), flush=True)
    return True


async def main():
    await publish()
    lookup = [f"https://queue{n}.example:4152" for n in (1, 2, 3)]
    options = options_of("billing")
    nsq.Reader("invoices", "billing", message_handler=handle, lookupd_http_addresses=lookup, max_in_flight=3, **options)
    await asyncio.Event().wait()


asyncio.run(main())
