"""The kinds of work that are measured, in the order of the table."""

from collections.abc import Iterator
from dataclasses import dataclass
from functools import partial
from itertools import product

PEERS = {
    "kafka": "Kafka",
    "nats": "NATS",
    "rabbitmq": "RabbitMQ",
    "kafka-no-fsync": "Kafka, no fsync",
    "activemq": "ActiveMQ",
}
SYNCING_CLUSTERS = ("kafka", "nats", "rabbitmq")
CLUSTERS = (*SYNCING_CLUSTERS, "kafka-no-fsync")
SYNCING_PEERS = (*SYNCING_CLUSTERS, "activemq")


@dataclass(frozen=True)
class Row:
    title: str
    flags: str  # of the load generator
    figures: str  # the table shows these, and the chart shows the first
    peers: tuple[str, ...] = ()
    stage: str = ""  # the rows of a stage share their nodes; a row without a stage gets new nodes
    nodes: int = 3
    round_trip_ms: int = 0  # between nodes
    invoices: str = ""  # json or xml, instead of random bytes
    once: bool = False  # one round is enough, because the figure hardly depends on the machine's speed
    topics: int = 1
    rate: int = 0  # messages a second; 0 for as many as possible
    length: int = 1  # times --seconds; it takes a while to see a system fall behind
    baseline: tuple[str, str] | None = None  # another row by which the first figure is divided, and the quotient's name

    def columns(self, chosen: list[str]) -> list[str]:
        return [column for column in chosen if column in self.peers or column not in PEERS]

    def rounds(self, chosen: int) -> int:
        return 1 if self.once else chosen


PUBLISHED = "rate p50_ms p99_ms cpu_us"
COUNTED = "p50_ms p99_ms cpu_us frames entries"
BATCHES = "-publishers 8 -batch 200"
DEFAULT_DRAIN = f"{BATCHES} -backlog 5000 -defaults"
BILLING = "-publishers 100 -billing"
BILLED = f"{PUBLISHED} client_cpu_us"
KINDS = {"json": "JSON of 1 KB", "xml": "XML of 10 to 30 KB"}

plain = partial(Row, peers=CLUSTERS, stage="plain")
single = partial(Row, peers=("activemq",), stage="single", nodes=1)
distant = partial(Row, round_trip_ms=10, length=3, once=True)


def billing_rows() -> Iterator[tuple[str, Row]]:
    for (topics, where), (kind, bodies) in product({50: "50 topics", 1: "one topic"}.items(), KINDS.items()):
        name, title = f"{kind}-{topics}", f"{bodies} on {where}"
        row = partial(Row, stage="billing", invoices=kind, topics=topics)
        baseline = (f"{name}-none", "rate ÷ that without settings")
        yield name, row(f"billing: {title}", BILLING, BILLED, CLUSTERS, baseline=baseline)
        yield f"{name}-none", row(f"no settings: {title}", "-publishers 100", "rate cpu_us")
    for kind, bodies in KINDS.items():
        row = partial(Row, flags=f"{BILLING} -volume 10", figures="disk", invoices=kind, once=True)
        yield f"{kind}-50-disk", row(f"billing: kept {bodies} on 50 topics", peers=("kafka",), topics=50)
        # NATS compresses each stream by itself, in blocks of 8 MiB. Many streams would not fill their first block.
        yield f"{kind}-1-disk", row(f"billing: kept {bodies} on one topic", peers=("kafka", "nats"))


ROWS = {
    **dict(billing_rows()),
    "ordered-light": Row(
        "ordered, light load on 20 topics (400/s)",
        BILLING,
        "entries p50_ms p99_ms cpu_us",
        invoices="json",
        topics=20,
        rate=400,
        length=3,
        once=True,
    ),
    "distant-paced": distant(
        "10 ms between nodes: billing at 300/s", BILLING, "ok_p50_ms ok_p99_ms cpu_us", invoices="json", rate=300
    ),
    "distant-quiet": distant("10 ms between nodes: a publish after a quiet second", "-pause 1s -warm-up 0s", "p50_ms"),
    "single-sync": single("one node, billing: JSON from one publisher", "-billing", BILLED, invoices="json"),
    "single-json": single("one node, billing: JSON on 50 topics", BILLING, BILLED, invoices="json", topics=50),
    "single-xml": single("one node, billing: XML on one topic", BILLING, BILLED, invoices="xml"),
    "one-sync": plain("one synchronous publisher", "", f"{PUBLISHED} switches"),
    "latency": plain("2,000/s of 1 KiB, consumed", "-size 1024", "p50_ms p99_ms", rate=2000),
    "many-sync": plain("64 synchronous publishers", "-publishers 64", f"{PUBLISHED} rss_mib"),
    "many-topics": plain(
        "64 publishers on 64 topics",
        "-publishers 64",
        PUBLISHED,
        topics=64,
        baseline=("many-sync", "rate ÷ one topic's"),
    ),
    "batch": plain("batches of 200", BATCHES, f"{PUBLISHED} tail unsynced"),
    "drain": plain("draining a backlog", f"{BATCHES} -backlog 50000", "rate"),
    "topics-1": Row("1,000/s on one topic, consumed", "", COUNTED, rate=1000),
    "topics-100": Row(
        "1,000/s over 100 topics, consumed",
        "-publishers 100",
        COUNTED,
        topics=100,
        rate=1000,
        baseline=("topics-1", "p50 ÷ one topic's"),
    ),
    "topics-1000": Row(
        "2,000/s over 1,000 topics, consumed",
        "-publishers 1000 -warm-up 1s",
        f"rate {COUNTED} keeps_up",
        topics=1000,
        rate=2000,
        length=2,
    ),
    "default-leader": Row("go-nsq's defaults, draining at the leader", DEFAULT_DRAIN, "rate"),
    "default-follower": Row(
        "go-nsq's defaults, draining at a follower",
        f"{DEFAULT_DRAIN} -follower",
        "rate",
        baseline=("default-leader", "rate ÷ the leader's"),
    ),
    "default-paced": Row(
        "go-nsq's defaults, 2,000/s at a follower",
        "-size 1024 -defaults -follower",
        "rate p50_ms p99_ms keeps_up",
        rate=2000,
        length=2,
    ),
}
