"""What a suite sees of the shell that has started it."""

import json
import os
import subprocess
import tempfile
import unittest
from pathlib import Path

from harness.repository import ROOT

PRINT_VARIABLES = "import json, os; print(json.dumps(dict(os.environ)))"


def seen_by_suite(**variables):
    with tempfile.TemporaryDirectory() as folder:
        program = Path(folder) / "main.py"
        program.write_text(PRINT_VARIABLES)
        return json.loads(subprocess.check_output([ROOT / "tests/run", program], env=os.environ | variables))


class Variables(unittest.TestCase):
    def test_settings_of_nodes_commands_and_buckets_are_dropped(self):
        names = ["CONFIG", "TOKEN_FILE", "SERVER", "LOG", "MAX_MSG_SIZE", "SNAPPY", "REFUSAL_OLD"]
        variables = {f"NSQUORUM_{name}": "mine" for name in names} | {"AWS_ENDPOINT_URL": "mine"}
        self.assertEqual(seen_by_suite(**variables).keys() & variables.keys(), set())

    def test_the_counts_and_the_seed_of_tests_are_kept(self):
        variables = {f"NSQUORUM_{name}": "7" for name in ["SEED", "KILLS", "TOPICS", "CONNECTIONS", "DEFERRED"]}
        seen = seen_by_suite(**variables)
        self.assertEqual({name: seen.get(name) for name in variables}, variables)

    def test_the_language_and_the_time_zone_are_fixed(self):
        seen = seen_by_suite(LC_ALL="C", LANGUAGE="de", TZ="Asia/Tokyo")
        self.assertEqual(seen["LC_ALL"], "C.UTF-8")
        self.assertEqual(seen["TZ"], "UTC")
        self.assertNotIn("LANGUAGE", seen)

    def test_the_log_of_nodes_can_be_chosen(self):
        self.assertEqual(seen_by_suite(NSQUORUM_TEST_LOG="debug")["NSQUORUM_LOG"], "debug")

    def test_local_servers_are_reached_without_the_proxy(self):
        seen = seen_by_suite(no_proxy="wiki.example")
        self.assertEqual(seen["no_proxy"], "127.0.0.1,localhost,wiki.example")
