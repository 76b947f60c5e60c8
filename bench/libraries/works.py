"""What each client has to do, and what it must have handled afterwards."""

import functools
from dataclasses import dataclass

import invoices
from cluster import Failure


@dataclass(frozen=True)
class Work:
    title: str
    count: int  # of messages; the slowest client takes a few seconds
    places: int
    handler_ms: int = 0
    kilobytes: int = 1
    keys: int = 6400  # a multiple of the publishers, so that each key has only one
    is_publishing: bool = False


WORKS = {
    "drain-8": Work("a backlog, 8 places", 10_000, 8),
    "drain-64": Work("a backlog, 64 places", 20_000, 64),
    "slow-8": Work("a backlog, 8 places, handlers of 5 ms", 2000, 8, handler_ms=5),
    "slow-64": Work("a backlog, 64 places, handlers of 5 ms", 10_000, 64, handler_ms=5),
    "large": Work("a backlog of 100 KB each, 8 places", 1000, 8, kilobytes=100),
    "one-key": Work("a backlog of one key", 1000, 8, keys=1),
    "publish-1": Work("1 publisher", 2000, 1, is_publishing=True),
    "publish-64": Work("64 publishers", 12_800, 64, is_publishing=True),
}


@functools.cache
def bodies_of(work: Work) -> list[bytes]:
    """A large invoice has others attached."""
    pool = invoices.pool("json").split("\0")
    bodies = []
    for number in range(work.count):
        body, *attached = (pool[(number * work.kilobytes + part) % len(pool)] for part in range(work.kilobytes))
        body = body.replace(invoices.NUMBER, f"#{number:024}").replace(invoices.CUSTOMER, f"@{number % work.keys:06}")
        bodies.append(f'{body[:-1]},"attached":[{",".join(attached)}]}}'.encode())
    return bodies


def check_handled(work: Work, numbers: list[int]) -> None:
    missing = len(set(range(work.count)) - set(numbers))
    doubled = len(numbers) - len(set(numbers))
    misordered = 0
    latest: dict[int, int] = {}  # by key
    for number in numbers:
        misordered += number < latest.get(number % work.keys, 0)
        latest[number % work.keys] = number
    if missing or doubled or misordered:
        raise Failure(f"{missing} messages are missing, {doubled} came twice and {misordered} out of their key's order")
