"""A worker for prove_workers.py: billing.py python|asyncio. The argument is also the name of its channel."""

import asyncio
import json
import os
import sys
import time

import nsquorum

CHANNEL = sys.argv[1]


def record(event: str, number: int) -> None:
    os.write(sys.stdout.fileno(), f"{CHANNEL} {event} {number}\n".encode())


def book(message: nsquorum.Message) -> None:
    invoice = json.loads(message.body)
    record("start", invoice["number"])
    time.sleep(invoice["handler_ms"] / 1000)
    record("end", invoice["number"])


async def book_async(message: nsquorum.Message) -> None:
    invoice = json.loads(message.body)
    record("start", invoice["number"])
    await asyncio.sleep(invoice["handler_ms"] / 1000)
    record("end", invoice["number"])


if CHANNEL == "asyncio":
    asyncio.run(nsquorum.AsyncClient().worker("invoices", CHANNEL, book_async, concurrency=8).run())
else:
    nsquorum.Client().worker("invoices", CHANNEL, book, concurrency=8).run()
