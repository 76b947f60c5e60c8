"""`main.py data`: what an earlier release stored, opens."""

import hashlib
import json
import shutil
from functools import partial
from pathlib import Path
from typing import Any

from harness import network
from harness.checks import Failed, named_if_slow, print_repeat
from harness.ports import port_of

import data_accounts
import data_addresses
import data_archive
import data_calls
import data_dead_letters
import data_erasing
import data_export
import data_failures
import data_fair
import data_forwarding
import data_headers
import data_held
import data_keys
import data_leases
import data_moving
import data_outcomes
import data_pair
import data_pins
import data_points
import data_resending
import data_settings
from data_archive import Contents
from data_cases import CASES, PORTS, Case, Nodes, key_flags, node_directories
from data_compare import compare_messages, compare_stats
from programs import Programs, expect_equal, side_by_side

# The ports of `up`, counted from a node's first port.
UP_PORTS = {"tcp": 0, "http": 1, "lookup_tcp": 10, "lookup_http": 11, "peer": 20}
UP_PORTS_OF_FORMAT_1 = {"tcp": 0, "http": 1, "lookup_tcp": 2, "lookup_http": 3, "peer": 4}


def fingerprint(directory: Path) -> set[tuple[str, int, bytes]]:
    """The name, mode and digest of everything in a directory."""
    found = set()
    for path in directory.rglob("*"):
        digest = hashlib.sha256(path.read_bytes()).digest() if path.is_file() else b""
        found.add((str(path.relative_to(directory)), path.stat().st_mode, digest))
    return found


def verify(programs: Programs, directory: Path, *flags: str) -> None:
    before = fingerprint(directory)
    programs.must_run("verify", str(directory), *flags)
    if changed := {name for name, _, _ in before ^ fingerprint(directory)}:
        raise Failed(f"`verify` changed {sorted(changed)} in {directory}")


def stored_peer_address(directory: Path) -> str:
    identity = json.loads((directory / "nsquorum.json").read_text())
    return next(str(member["address"]) for member in identity["members"] if member["node"] == identity["node"])


def compare_up_ports(nodes: Nodes, release: Path, base_port: int, peers: list[str]) -> None:
    """A directory of `up` keeps the ports of the release that made it, whatever ports a new directory gets."""
    expect_equal("the peer addresses of `up`", [node["peer"] for node in nodes.listed], peers)
    offsets, ports_per_node = (UP_PORTS_OF_FORMAT_1, 10) if release.name == "format-1" else (UP_PORTS, 100)
    for number, node in enumerate(nodes.listed):
        first_port = base_port + number * ports_per_node
        found = {kind: port_of(node[kind]) - first_port for kind in offsets}
        expect_equal(f"the ports of node {node['id']} of `up`, counted from {first_port}", found, offsets)


def check_topics(programs: Programs, release: Path, case: Case, folder: Path, contents: Contents) -> str:
    keys = key_flags(case, folder)
    if case.ending == "backup":
        verify(programs, folder)
        backup, folder = folder, programs.directory
        programs.must_run("restore", "--from", str(backup), "--data-path", str(folder / "node-1"))
    directories = node_directories(case, folder)
    for directory in directories:
        verify(programs, directory, *keys)
    if case.command == "up":
        base_port = json.loads((folder / "up.json").read_text())["base_port"]
        peers = [stored_peer_address(directory) for directory in directories]
    for start in range(1, case.compared_at_start + 1):
        nodes = Nodes(programs, case, folder, *keys)
        if case.command == "up":
            compare_up_ports(nodes, release, base_port, peers)
        compare_stats(nodes, contents)
        if start == case.compared_at_start:
            deliveries = compare_messages(nodes, contents)
            if "with_settings" in contents:
                data_settings.compare(nodes, contents["with_settings"])
            if "with_limit" in contents:
                data_failures.compare_full_topic(nodes, contents["with_limit"])
            data_keys.compare(nodes, contents.get("with_keys", {}))
            data_failures.compare(nodes, contents.get("with_failures", {}))
        nodes.end()
    for directory in directories:
        verify(programs, directory, *keys)
    return f"{deliveries} deliveries"


def check_case(programs: Programs, release: Path, case: Case, folder: Path, expected: Any) -> str:
    """Says what was compared."""
    match case.holds:
        case "topics":
            return check_topics(programs, release, case, folder, expected)
        case "points":
            return data_points.compare(programs, case, folder, expected)
        case "export":
            return data_export.compare(programs, case, folder, expected)
        case "accounts":
            return data_accounts.compare(programs, case, folder, expected)
        case "forwarding":
            verify(programs, folder / "node-1")
            verify(programs, folder / "host" / "node-1")
            return data_forwarding.compare(programs, case, folder, expected)
        case "resending":
            verify(programs, folder / "node-1")
            verify(programs, folder / "host" / "node-1")
            verify(programs, folder / data_resending.BACKUP)
            return data_resending.compare(programs, case, folder, expected)
        case "moving":
            verify(programs, folder / "node-1")
            return data_moving.compare(programs, case, folder, expected)
        case "outcomes":
            verify(programs, folder / "node-1")
            return data_outcomes.compare(programs, case, folder, expected)
        case "headers":
            verify(programs, folder / "node-1")
            verify(programs, folder / "host" / "node-1")
            verify(programs, folder / data_resending.BACKUP)
            return data_headers.compare(programs, case, folder, expected)
        case "erasing":
            verify(programs, folder / "node-1")
            return data_erasing.compare(programs, case, folder, expected)
        case "held":
            verify(programs, folder / "node-1")
            return data_held.compare(programs, case, folder, expected)
        case "leases":
            verify(programs, folder / "node-1")
            return data_leases.compare(programs, case, folder, expected)
        case "fair":
            verify(programs, folder / "node-1")
            return data_fair.compare(programs, case, folder, expected)
        case "pins":
            verify(programs, folder / "node-1")
            return data_pins.compare(programs, case, folder, expected)
        case "addresses":
            verify(programs, folder / "host" / "node-1")
            return data_addresses.compare(programs, case, folder, expected)
        case "calls":
            verify(programs, folder / "node-1")
            return data_calls.compare(programs, case, folder, expected)
        case "dead-letters":
            verify(programs, folder / "node-1")
            return data_dead_letters.compare(programs, case, folder, expected)
        case "pair":
            for directory in (*node_directories(case, folder), folder / data_pair.RESTORED / "node-1"):
                verify(programs, directory)
            return data_pair.compare(programs, case, folder, expected)


def report_case(release: Path, folder: Path, expected: Any, scratch: Path) -> bool:
    with named_if_slow(f"data {release.name} {folder.name}"), Programs(scratch) as programs:
        try:
            compared = check_case(programs, release, CASES[folder.name], folder, expected)
        except Exception as error:
            print(f"FAILED: {release.name} {folder.name}: {programs.explain(error)}")
            print_repeat("tests/run", "tests/releases/main.py", "data", release.name, folder.name)
            return False
    print(f"{release.name} {folder.name}: whole, {compared} compared")
    return True


def check_in_each_release(name: str, recorded: dict[Path, dict[str, Any]], scratch: Path) -> bool:
    """One release at a time, because all releases stored the same ports for a case."""
    is_whole = True
    for release, cases in recorded.items():
        if name in cases:
            folder, work = scratch / release.name / name, scratch / "work" / name
            is_whole &= report_case(release, folder, cases[name], work)
            shutil.rmtree(folder)
            shutil.rmtree(work)
    return is_whole


def check(releases: list[Path], scratch: Path, only_case: str | None = None) -> bool:
    network.require_free(PORTS)
    recorded = {release: data_archive.unpack(release, scratch / release.name) for release in releases}
    names = sorted({name for cases in recorded.values() for name in cases}, key=list(CASES).index)
    if only_case:
        if only_case not in names:
            raise Failed(f"there is no case {only_case}. The cases are: {', '.join(names)}")
        names = [only_case]
    results = side_by_side(partial(check_in_each_release, recorded=recorded, scratch=scratch), names)
    return bool(results) and all(results)
