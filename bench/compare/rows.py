"""The kinds of work that are measured, in the order in which they run."""

from dataclasses import dataclass

PEERS = {"kafka": "Kafka", "nats": "NATS", "rabbitmq": "RabbitMQ", "kafka-no-fsync": "Kafka, no fsync"}
SYNCING_PEERS = ["kafka", "nats", "rabbitmq"]


@dataclass(frozen=True)
class Row:
    title: str
    flags: str  # of the load generator
    figures: str  # the table shows these, and the chart shows the first
    peers: bool = False
    topics: int = 1
    rate: int = 0  # messages a second; 0 for as many as possible
    length: int = 1  # times --seconds; it takes a while to see a system fall behind
    baseline: tuple[str, str] | None = None  # another row by which the first figure is divided, and the quotient's name


PUBLISHED = "rate p50_ms p99_ms cpu_us"
COUNTED = "p50_ms p99_ms cpu_us frames entries"
BATCHES = "-publishers 8 -batch 200"
DEFAULT_DRAIN = f"{BATCHES} -backlog 5000 -defaults"

ROWS = {
    "one-sync": Row("one synchronous publisher", "", f"{PUBLISHED} switches", peers=True),
    "latency": Row("2,000/s of 1 KiB, consumed", "-size 1024", "p50_ms p99_ms", peers=True, rate=2000),
    "many-sync": Row("64 synchronous publishers", "-publishers 64", f"{PUBLISHED} rss_mib", peers=True),
    "many-topics": Row(
        "64 publishers on 64 topics",
        "-publishers 64",
        PUBLISHED,
        peers=True,
        topics=64,
        baseline=("many-sync", "rate ÷ one topic's"),
    ),
    "batch": Row("batches of 200", BATCHES, f"{PUBLISHED} tail unsynced", peers=True),
    "drain": Row("draining a backlog", f"{BATCHES} -backlog 50000", "rate", peers=True),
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
