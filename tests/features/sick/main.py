"""Plays the chosen scenes in turn, each in a process and in namespaces of its own.

It needs root, and the program in NSQUORUM_BIN. A scene has three nodes, with go-nsq clients at each. Several runs
can share a machine, and a failed scene keeps its logs.

Service is back after the last publish or delivery that takes over a second at a healthy node, so a busy machine can
fail sick-nodes. From the 15th second on, those nodes' producers must reach 80 percent of their rate. false-verdicts
plays each scene again with the last release, or with NSQUORUM_OTHER_BINARY. It prints both numbers of elections, and
leaves the comparison to you.
"""

import argparse
import multiprocessing
import os
import signal
import sys
import time

from harness.checks import print_repeat

import false_verdicts
import marathon
import retry_storm
import sick_nodes
from scene import Scene

LINES = {"sick-nodes": sick_nodes.SCENES, "false-verdicts": false_verdicts.SCENES}
SCENES = sick_nodes.SCENES | false_verdicts.SCENES | marathon.SCENES | retry_storm.SCENES


def parse_options():
    parser = argparse.ArgumentParser(prog="tests/run tests/features/sick/main.py", description=__doc__)
    parser.add_argument("names", nargs="+", choices=[*LINES, *SCENES], metavar="NAME", help="%(choices)s")
    parser.add_argument("--seconds", type=int, default=60, help="how long a fault or strain lasts (%(default)s)")
    parser.add_argument("--overload-seconds", type=int, default=600, help="how long overload lasts (%(default)s)")
    parser.add_argument("--megabytes", type=int, default=3000, help="the size of large-copy's topic (%(default)s)")
    parser.add_argument("--topics", type=int, default=5000, help="the topics of many-topics (%(default)s)")
    parser.add_argument("--messages", type=int, default=10_000_000, help="the messages of marathon (%(default)s)")
    factors = "the loads of retry-storm, as multiples of the peak (%(default)s)"
    parser.add_argument("--factors", type=float, nargs="*", default=[0.5, 1, 2, 5], help=factors)
    return parser.parse_args()


def passes(scene, script):
    began = time.monotonic()
    process = multiprocessing.get_context("fork").Process(target=scene.play, args=[script], daemon=True)
    process.start()
    process.join()
    result = "passed" if process.exitcode == 0 else "FAILED"
    print(f"{scene.title}: {result} in {time.monotonic() - began:.0f} s")
    return process.exitcode == 0


def main():
    # Without a handler, SIGTERM would leave a scene's nodes running.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    options = parse_options()
    other_binary = os.environ.get("NSQUORUM_OTHER_BINARY")
    names = [name for chosen in options.names for name in LINES.get(chosen, [chosen])]
    exit_code = 0
    for name in names:
        scenes = [Scene(name, os.environ["NSQUORUM_BIN"], options)]
        if other_binary and name in false_verdicts.SCENES:
            scenes.append(Scene(f"{name} (other binary)", other_binary, options, is_comparison=True))
        for scene in scenes:
            if not passes(scene, SCENES[name]):
                print_repeat("tests/run", "tests/features/sick/main.py", name)
                exit_code = 1
    return exit_code


if __name__ == "__main__":
    sys.exit(main())
