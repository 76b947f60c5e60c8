"""producer.py ADDRESS NAME: publishes numbered invoices with pynsq until SIGTERM, and prints each acknowledged one."""

import asyncio
import itertools
import signal
import sys

import nsq


async def main(address, name):
    stop = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stop.set)
    writer = nsq.Writer([address])
    # A Writer fails every publish until it is connected, and has no event for that.
    while not writer.conns:
        await asyncio.sleep(0.01)
    answers = asyncio.Queue()
    for number in itertools.takewhile(lambda _: not stop.is_set(), itertools.count()):
        body = f"{name} {number}"
        writer.pub("invoices", body.encode(), callback=lambda _, answer: answers.put_nowait(answer))
        answer = await answers.get()
        assert answer == b"OK", answer
        print(body, flush=True)
        await asyncio.sleep(0.05)


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
