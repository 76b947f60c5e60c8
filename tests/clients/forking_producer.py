"""Publishes until a file exists: forking_producer.py TOPIC FILE SECONDS_OF_A_CALL. It reads NSQUORUM_*.

Before it resends a call that may have stored, and now and then without a failure, it forks. The child publishes an
equal message of its own with the inherited client. Each line of the output is `OUTCOME BODY`.
"""

import itertools
import multiprocessing
import os
import sys
import time
from pathlib import Path

import nsquorum

FORK_EVERY = 50
# Leaves the machine to the other producers.
PAUSE_S = 0.02

topic, stop_file, timeout_s = sys.argv[1:]
shop = nsquorum.Client(timeout=float(timeout_s))


def say(outcome, body):
    # One write, so that the lines of parent and child do not mix.
    os.write(sys.stdout.fileno(), f"{outcome} {body}\n".encode())


def is_published(body):
    try:
        shop.publish(topic, body)
    except nsquorum.Unavailable as error:
        if error.code == "CALL_FORGOTTEN":
            say("forgotten", body)
        elif error.may_be_stored:
            say("unknown", body)
        return False
    say("ok", body)
    return True


def publish(body):
    while not is_published(body):
        time.sleep(PAUSE_S)


for number in itertools.count():
    if Path(stop_file).exists():
        break
    body = f"forked-{number}"
    has_result = is_published(body)
    if not has_result or number % FORK_EVERY == 0:
        child = multiprocessing.get_context("fork").Process(target=publish, args=[body])
        child.start()
        if not has_result:
            publish(body)
        child.join()
        if child.exitcode != 0:
            sys.exit("the child has failed")
    time.sleep(PAUSE_S)
