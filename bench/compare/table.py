"""The results as one Markdown table, with notes."""

import statistics
import textwrap
from collections.abc import Iterator

from results import FIGURES, Results, number, quotient
from rows import PEERS, ROWS, SYNCING_PEERS

KEEPS_UP_SHARE = 0.97
KEEPS_UP_P99_MS = 1000

BILLING_NOTE = (
    "Billing: each topic has one consumer. The rate counts the time until the last delivery, and latency runs from "
    "publish to delivery. nsquorum reads a dedup key and an order key from each body, delivers a key's messages one "
    "at a time, and keeps its log. No peer reads bodies, or holds a message until its key's last one is acknowledged."
)
PEER_NOTES = {
    "kafka": "keys, idempotence, a kept log, and zstd in the client. It drops a producer's own retries, but not an "
    "invoice that is published again. Its consumers commit an offset each second.",
    "nats": "message ids, limits retention and s2. It has no order by key among consumers.",
    "rabbitmq": "quorum queues with a single active consumer. They do not deduplicate, compress or keep a log.",
    "activemq": "message groups, over STOMP. It does not deduplicate by key, compress or keep a log.",
}
DISK_NOTE = (
    "Bytes on disk omit write-ahead logs and preallocated space. They are nsquorum's tables and blobs after a restart, "
    "Kafka's segments, and NATS's full, compressed blocks. 50 streams of NATS would not fill their first blocks."
)


def cell(results: Results, name: str, column: str, figure: str, detail: bool) -> str:
    row = ROWS[name]
    first = row.figures.split()[0]
    own = results.median(name, column, first)
    if results.failed(name, column):
        return "**failed**" if figure == first else ""
    if own is None or (column in PEERS and figure in ("best", "unsynced")):
        return ""
    if figure == "keeps_up":
        p99 = statistics.median(results.values(name, column, "p99_ms"))
        return "yes" if own >= KEEPS_UP_SHARE * row.rate and p99 < KEEPS_UP_P99_MS else "no"
    if figure == "best":
        value = quotient(own, best_peer(results, name, first))
    elif figure in ("earlier", "earlier_cpu"):
        compared = first if figure == "earlier" else "cpu_us"
        return earlier_ratio(results, name, compared) if column == "nsquorum" else ""
    elif figure == "unsynced":
        value = quotient(own, results.median(name, "kafka-no-fsync", first))
    elif figure == "baseline" and row.baseline:
        value = quotient(own, results.median(row.baseline[0], column, first))
    else:
        value = results.median(name, column, figure)
    if value is None:
        return ""
    return number(value) + (spread(results.values(name, column, figure)) if detail else "")


def spread(values: list[float]) -> str:
    return f" ({number(min(values))}–{number(max(values))})" if len(values) > 1 else ""


def earlier_ratio(results: Results, name: str, figure: str) -> str:
    """Divides round by round, because a machine whose speed drifts moves both figures of a round alike."""
    pairs = zip(results.values(name, "nsquorum", figure), results.values(name, "earlier", figure), strict=False)
    ratios = [own / earlier for own, earlier in pairs if earlier]
    return number(statistics.median(ratios)) + spread(ratios) if ratios else ""


def best_peer(results: Results, name: str, figure: str) -> float | None:
    """Unknown if a peer has failed, because that peer might have been the best."""
    medians = [median for peer in SYNCING_PEERS if (median := results.median(name, peer, figure)) is not None]
    if not medians or any(results.failed(name, peer) for peer in SYNCING_PEERS):
        return None
    return max(medians) if figure == "rate" else min(medians)


def lines(results: Results, name: str, detail: bool) -> Iterator[list[str]]:
    row = ROWS[name]
    first, *others = row.figures.split()
    short = first.removeprefix("ok_").removesuffix("_ms")
    labels = FIGURES | {
        "best": f"{short} ÷ the best peer's with fsync",
        "baseline": row.baseline[1] if row.baseline else "",
        "earlier": f"{short} ÷ the earlier build's",
        "earlier_cpu": "processor time ÷ the earlier build's",
        "unsynced": "rate ÷ Kafka's without fsync",
        "keeps_up": "keeps up",
    }
    for figure in dict.fromkeys(
        [first, "best", "baseline", "earlier", "earlier_cpu", *others, *(FIGURES if detail else [])]
    ):
        cells = [cell(results, name, column, figure, detail) for column in results.columns]
        if any(cells):
            yield [row.title if figure == first else "", labels[figure], *cells]


def notes(results: Results) -> Iterator[str]:
    setup = results.setup
    if results.missing:
        yield f"**Incomplete:** the run ended before {results.missing} of its {setup['planned']} measurements."
    yield (
        f"Medians of interleaved rounds, {setup['rounds']} × {setup['seconds']:g} s. "
        f"The nodes (three, unless a row says one) and the client share {setup['machine']}."
    )
    versions = [text if name in (*PEERS, "nsquorum") else f"{name}: {text}" for name, text in results.versions.items()]
    yield f"Servers: {'; '.join(dict.fromkeys(versions))}."
    yield f"Clients: {', '.join(setup['clients'])}."
    if billed := {each["column"] for each in results.measurements if "-billing" in ROWS[each["row"]].flags}:
        yield BILLING_NOTE
        yield from (f"For billing, {PEERS[peer]} has {text}" for peer, text in PEER_NOTES.items() if peer in billed)
    if any(ROWS[name].figures == "disk" for name in results.rows):
        yield DISK_NOTE
    if once := [name for name in results.rows if ROWS[name].once]:
        yield f"Measured once: {', '.join(once)}."
    if any("keeps_up" in ROWS[name].figures for name in results.rows):
        yield f"To keep up is to deliver {KEEPS_UP_SHARE:.0%} of the rate, with p99 below {KEEPS_UP_P99_MS:,} ms."
    for peer in ("kafka", "activemq"):
        measured = [each.get("figures", {}) for each in results.measurements if each["column"] == peer]
        if shares := [each["jit_cpu_us"] / each["cpu_us"] for each in measured if "jit_cpu_us" in each]:
            yield f"In the median round, JIT compilation took {statistics.median(shares):.0%} of {PEERS[peer]}'s time."
    for name in results.rows:
        for column in results.columns:
            if 0 < (count := len(results.rounds(name, column))) < ROWS[name].rounds(setup["rounds"]):
                yield f"{name}, {column}: only {count} of the rounds ran."
            if moved := sum(results.values(name, column, "leaders_moved")):
                yield f"{name}, {column}: the leader changed in {moved:g} of the topics, and clients did not follow."
    for each in results.failures:
        yield f"**Failed:** {each['row']}, {each['column']}, round {each['round'] + 1}: {each['error']}"


def markdown(results: Results, detail: bool) -> str:
    head = ["work", "figure", *(PEERS.get(column, column) for column in results.columns)]
    table = [head, ["---", "---", *["---:"] * len(results.columns)]]
    table += [line for name in results.rows for line in lines(results, name, detail)]
    below = [textwrap.fill(f"- {note}", 120, subsequent_indent="  ") for note in notes(results)]
    return "\n".join([*(f"| {' | '.join(line)} |" for line in table), "", *below, ""])
