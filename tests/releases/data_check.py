"""`run data`: what an earlier release stored, opens."""

import hashlib
import json
import shutil
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import data_archive
import data_settings
import fact_list
import network
from client import port_of
from data_archive import Contents
from data_cases import CASES, PORTS, Case, Nodes, node_directories
from data_compare import compare_messages, compare_stats
from programs import Fault, Programs, expect_equal

CASES_AT_A_TIME = 3


def fingerprint(directory: Path) -> set[tuple[str, int, bytes]]:
    """The name, mode and digest of everything in a directory."""
    found = set()
    for path in directory.rglob("*"):
        digest = hashlib.sha256(path.read_bytes()).digest() if path.is_file() else b""
        found.add((str(path.relative_to(directory)), path.stat().st_mode, digest))
    return found


def verify(programs: Programs, directory: Path) -> None:
    before = fingerprint(directory)
    programs.must_run("verify", str(directory))
    if changed := {name for name, _, _ in before ^ fingerprint(directory)}:
        raise Fault(f"`verify` changed {sorted(changed)} in {directory}")


def stored_peer_address(directory: Path) -> str:
    identity = json.loads((directory / "nsquorum.json").read_text())
    return next(str(member["address"]) for member in identity["members"] if member["node"] == identity["node"])


def compare_up_ports(nodes: Nodes, release: Path, base_port: int, peers: list[str]) -> None:
    """A directory of `up` keeps the ports of the release that made it, whatever ports a new directory gets."""
    expect_equal("the peer addresses of `up`", [node["peer"] for node in nodes.listed], peers)
    recorded = fact_list.read(release)
    for node in nodes.listed:
        for kind in ("tcp", "http", "lookup_tcp", "lookup_http", "peer"):
            if fact_list.up_port(kind, node["id"], port_of(node[kind]) - base_port) not in recorded:
                raise Fault(f"`up` has moved the {kind} port of node {node['id']} to {node[kind]}")


def check_case(programs: Programs, release: Path, case: Case, folder: Path, contents: Contents) -> int:
    """Returns the number of deliveries that were compared."""
    if case.ending == "backup":
        verify(programs, folder)
        backup, folder = folder, programs.directory
        programs.must_run("restore", "--from", str(backup), "--data-path", str(folder / "node-1"))
    directories = node_directories(case, folder)
    for directory in directories:
        verify(programs, directory)
    if case.command == "up":
        base_port = json.loads((folder / "up.json").read_text())["base_port"]
        peers = [stored_peer_address(directory) for directory in directories]
    for start in range(1, case.compared_at_start + 1):
        nodes = Nodes(programs, case, folder)
        if case.command == "up":
            compare_up_ports(nodes, release, base_port, peers)
        compare_stats(nodes, contents)
        if start == case.compared_at_start:
            deliveries = compare_messages(nodes, contents, is_restored=case.ending == "backup")
            if "with_settings" in contents:
                data_settings.compare(nodes, contents["with_settings"])
        nodes.end()
    for directory in directories:
        verify(programs, directory)
    return deliveries


def report_case(programs: Programs, release: Path, folder: Path, contents: Contents) -> bool:
    with programs:
        try:
            deliveries = check_case(programs, release, CASES[folder.name], folder, contents)
        except Exception as error:
            print(f"FAILED: {release.name} {folder.name}: {programs.explain(error)}\n", end="")
            return False
    print(f"{release.name} {folder.name}: whole, {deliveries} deliveries compared\n", end="")
    return True


def check_release(release: Path, scratch: Path) -> bool:
    cases = data_archive.unpack(release, scratch / "data")
    programs = {name: Programs(scratch / name) for name in sorted(cases, key=list(CASES).index)}
    pool = ThreadPoolExecutor(CASES_AT_A_TIME)
    try:
        results = [pool.submit(report_case, programs[n], release, scratch / "data" / n, cases[n]) for n in programs]
        return bool(results) and all([result.result() for result in results])
    finally:
        pool.shutdown(cancel_futures=True)  # after a signal, each running case still ends its nodes


def check(releases: list[Path], scratch: Path) -> bool:
    network.require_free(PORTS)
    is_whole = True
    for release in releases:  # one at a time, because all releases stored the same ports
        is_whole &= check_release(release, scratch / "check")
        shutil.rmtree(scratch / "check")
    return is_whole
