"""Publishes with pynsq's defaults. publishing.py describes the arguments, the input and the output."""

import asyncio
import sys

import nsq


def publish(writer, topic, call, bodies):
    """Returns a future that is done when the library has called back."""
    answered = asyncio.Future()

    def report(_connection, answer):
        # When the connection closes, the library may call back twice. The first answer counts.
        if not answered.done():
            print(call, "OK" if answer == b"OK" else repr(answer), flush=True)
            answered.set_result(None)

    if len(bodies) == 1:
        writer.pub(topic, bodies[0], callback=report)
    else:
        writer.mpub(topic, bodies, callback=report)
    return answered


async def main(address, topic, way):
    lines = sys.stdin.buffer.read().splitlines()
    writer = nsq.Writer([address])
    # A Writer fails every publish until it is connected, and has no event for that.
    while not writer.conns:
        await asyncio.sleep(0.01)
    answers = []
    for call, line in enumerate(lines):
        answers.append(publish(writer, topic, call, line.split(b"\t")))
        if way != "pipelined":
            await answers[-1]
    await asyncio.gather(*answers)


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
