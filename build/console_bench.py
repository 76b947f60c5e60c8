#!/usr/bin/env python3
"""What the console costs three nodes with many topics. Usage: build/console_bench.py PROGRAM [TOPICS]"""

import http.client
import json
import os
import statistics
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

BASE_PORT = 24150
CONSOLES = 10
POLL_SECONDS = 2
WATCHED_SECONDS = 20
START_SECONDS_MAX = 120


def ask(method: str, path: str, body: bytes = b"") -> bytes:
    connection = http.client.HTTPConnection("127.0.0.1", BASE_PORT + 1, timeout=30)
    try:
        connection.request(method, path, body)
        response = connection.getresponse()
        answer = response.read()
    finally:
        connection.close()
    if response.status != http.HTTPStatus.OK:
        raise OSError(f"{path}: {response.status} {answer!r}")
    return answer


def until_known(topics: int) -> None:
    deadline = time.monotonic() + START_SECONDS_MAX
    while time.monotonic() < deadline:
        time.sleep(0.5)
        try:
            overview = json.loads(ask("GET", "/api/v1/overview"))
        except OSError:
            continue
        if overview["state"] == "ok" and overview["totals"]["waiting"] == topics:
            return
    sys.exit("the cluster does not settle")


def fill(number: int) -> None:
    ask("POST", f"/pub?topic=invoices.{number:05}", b"x")
    ask("POST", f"/channel/create?topic=invoices.{number:05}&channel=billing")


def metric(name: str) -> float:
    lines = ask("GET", "/metrics").decode().splitlines()
    return sum(float(line.split()[-1]) for line in lines if line.startswith(name))


def processor_seconds(pid: int) -> float:
    fields = Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def watch(pid: int, consoles: int) -> None:
    counters = ["nsquorum_storage_written_entries_total", "nsquorum_link_sent_frames_total"]
    before = [metric(name) for name in counters]
    start, used = time.monotonic(), processor_seconds(pid)
    for poll in range(consoles * WATCHED_SECONDS // POLL_SECONDS):
        time.sleep(max(0, start + poll * POLL_SECONDS / consoles - time.monotonic()))
        ask("GET", "/console/topics" if poll % 2 else "/console/")
    time.sleep(max(0, start + WATCHED_SECONDS - time.monotonic()))
    share = (processor_seconds(pid) - used) / (time.monotonic() - start)
    entries, frames = (metric(name) - count for name, count in zip(counters, before, strict=True))
    print(f"{consoles} consoles: {share:.1%} of a core, {entries:.0f} entries written, {frames:.0f} frames sent")


def time_page(path: str) -> None:
    times = []
    for _ in range(20):
        start = time.monotonic()
        size = len(ask("GET", path))
        times.append((time.monotonic() - start) * 1000)
        time.sleep(0.1)
    print(f"{path}: median {statistics.median(times):.1f} ms, slowest {max(times):.1f} ms, {size / 1000:.1f} KB")


def main(program: str, topics: int) -> None:
    with tempfile.TemporaryDirectory() as work:
        command = [program, "up", "--dir", work, "--base-port", str(BASE_PORT)]
        with subprocess.Popen(command, stdout=subprocess.DEVNULL) as cluster:
            try:
                until_known(0)
                with ThreadPoolExecutor(16) as pool:
                    list(pool.map(fill, range(topics)))
                until_known(topics)
                pid = json.loads(Path(work, "cluster.json").read_text())["nodes"][0]["pid"]
                # Leaderships come to rest.
                time.sleep(10)
                watch(pid, 0)
                watch(pid, CONSOLES)
                # So that the first request finds no recent snapshot.
                time.sleep(7)
                for path in ["/api/v1/topics", "/api/v1/channels?sort=oldest", "/console/topics"]:
                    time_page(path)
            finally:
                cluster.terminate()


if __name__ == "__main__":
    main(sys.argv[1], int(sys.argv[2]) if sys.argv[2:] else 3000)
