"""The runner of stages, with stand-ins for the stages."""

import os
import shlex
import subprocess
import tempfile
import unittest
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
PRELUDE = """
set -euo pipefail
say() { echo "== $*"; }
use_release() { :; }
. build/runner.sh
. build/stages.sh
begin_run >/dev/null
"""


def run(script):
    with tempfile.TemporaryDirectory() as target:
        variables = os.environ | {"CARGO_TARGET_DIR": target}
        return subprocess.run(["bash", "-c", PRELUDE + script], cwd=ROOT, env=variables, capture_output=True, text=True)


class Repeating(unittest.TestCase):
    def last_lines(self, stage):
        done = run(f"{stage}\none_by_one one\nsummary")
        self.assertEqual(done.returncode, 1, done)
        return [line.strip() for line in done.stdout.rpartition("To repeat what failed in one:\n")[2].splitlines()]

    def test_a_stage_without_steps_is_repeated_whole(self):
        self.assertEqual(self.last_lines("stage_one() { false; }"), ["./dev test one"])

    def test_only_the_failed_step_is_repeated(self):
        stage = "stage_one() { step true; step test 1 = 2; step test 3 = 4; }"
        self.assertEqual(self.last_lines(stage), ["./dev test -- test 1 = 2"])

    def test_arguments_keep_their_spaces(self):
        self.assertEqual(self.last_lines("stage_one() { step test 'a b' = c; }"), [r"./dev test -- test a\ b = c"])

    def test_a_function_fails_at_its_first_error(self):
        stage = "suite() { false; true; }; stage_one() { step suite; }"
        self.assertEqual(self.last_lines(stage), ["./dev test -- suite"])

    def test_a_suite_that_runs_no_test_fails(self):
        stage = "suite() { echo 'Ran 0 tests in 0.000s'; }; stage_one() { step suite; }"
        self.assertEqual(self.last_lines(stage), ["./dev test -- suite"])

    def test_a_step_may_name_its_failed_test(self):
        stage = "suite() { echo 'REPEAT: suite --only a'; false; }; stage_one() { step suite; }"
        self.assertEqual(self.last_lines(stage), ["./dev test -- suite --only a"])

    def test_failures_of_unittest_are_named(self):
        suite = r"suite() { printf '%s\n' 'FAIL: test_a (m.C.test_a) (n=1)' 'ERROR: setUpClass (m.D)'; false; }"
        lines = self.last_lines(suite + "; stage_one() { step suite; }")
        self.assertEqual(lines, ["./dev test -- suite m.C.test_a", "./dev test -- suite m.D"])


class Output(unittest.TestCase):
    STAGES = "stage_good() { echo detail; echo 'Ran 3 tests in 1s'; }; stage_bad() { echo cause; false; }"

    def lines(self, ci, runner):
        return run(f"CI={ci}\n{self.STAGES}\n{runner} good bad").stdout.splitlines()

    def test_only_a_failed_stage_shows_its_output(self):
        for runner in ("one_by_one", "in_parallel"):
            with self.subTest(runner):
                lines = self.lines("false", runner)
                self.assertEqual(sum(line.startswith("== good") for line in lines), 1)
                self.assertIn("cause", lines)
                self.assertNotIn("detail", lines)
                self.assertNotIn("Ran 3 tests in 1s", lines)

    def test_ci_keeps_the_closing_lines_of_a_stage_that_passed(self):
        lines = self.lines("true", "one_by_one")
        self.assertIn("Ran 3 tests in 1s", lines)
        self.assertNotIn("detail", lines)


class Scheduling(unittest.TestCase):
    def started_beside(self, loads):
        """For each stage, the stages that ran when it began, on two cores."""
        done = run(f"""
            nproc() {{ echo 2; }}
            stage_loads=({" ".join(f"[{stage}]={load}" for stage, load in loads.items())})
            execute() {{ echo "BESIDE $1 ${{running[*]}}"; echo "passed 0:00 0:00" >"$logs/$1.result"; }}
            in_parallel {" ".join(loads)}
        """)
        lines = [line.split() for line in done.stdout.splitlines() if line.startswith("BESIDE")]
        return {line[1]: set(line[2:]) for line in lines}

    def test_more_stages_than_cores_run_if_they_mostly_wait(self):
        self.assertEqual(self.started_beside({"a": 50, "b": 50, "c": 50, "d": 50})["d"], {"a", "b", "c"})

    def test_a_stage_that_does_not_fit_waits_and_lets_a_lighter_one_pass(self):
        beside = self.started_beside({"a": 150, "b": 100, "c": 50})
        self.assertEqual(beside["c"], {"a"})
        self.assertNotIn("a", beside["b"])

    def test_a_stage_that_needs_more_than_all_cores_runs_alone(self):
        self.assertEqual(self.started_beside({"a": 300, "b": 10}), {"a": set(), "b": set()})

    def test_the_summary_tells_computing_from_waiting(self):
        computing = "import time\nwhile time.process_time() < 2: pass"
        stages = f"stage_busy() {{ python3 -c '{computing}'; }}; stage_idle() {{ sleep 2; }}"
        summary = run(f"{stages}\nin_parallel busy idle\nsummary").stdout
        self.assertRegex(summary, r"\nbusy +\d+:\d\d +0:0[1-3]  passed")
        self.assertRegex(summary, r"\nidle +\d+:\d\d +0:00  passed")


class Skipping(unittest.TestCase):
    def summary(self, body, flag="--verbose", ci="false", code=0):
        """The summary of a stage that runs one test with this body under the real unittest."""
        suite = f"import unittest\nclass C(unittest.TestCase):\n  def test_a(self): {body}\nunittest.main()"
        stage = f"stage_one() {{ python3 -u -c {shlex.quote(suite)} {flag}; }}"
        done = run(f"CI={ci}\n{stage}\none_by_one one\nsummary")
        self.assertEqual(done.returncode, code, done)
        return done.stdout.rpartition("== summary")[2]

    def test_a_run_without_skips_says_so(self):
        self.assertIn("Nothing was skipped.", self.summary("pass", ci="true"))

    def test_a_skipped_python_test_is_named_once_with_its_reason(self):
        for beginning in ("pass", "'A docstring.'", "print('output')"):
            with self.subTest(beginning):
                summary = self.summary(f"{beginning}; self.skipTest('no server')")
                self.assertIn("incomplete", summary)
                self.assertIn("NOT RUN: __main__.C.test_a: no server\n", summary)
                self.assertEqual(summary.count("NOT RUN"), 1)
                self.assertNotIn("Nothing was skipped.", summary)

    def test_the_skips_of_a_quiet_suite_are_counted(self):
        self.assertRegex(self.summary("self.skipTest('no server')", "--quiet"), "NOT RUN: 1 of the tests in .*/one.log")

    def test_ci_refuses_a_skipped_python_test(self):
        self.assertIn("With CI=true a skip fails", self.summary("self.skipTest('no server')", ci="true", code=1))

    def test_ci_accepts_a_missing_kernel_feature(self):
        for reason in ("needs kernel feature fuse", "no private tmpfs", "no private network"):
            with self.subTest(reason):
                self.assertIn(reason, self.summary(f"self.skipTest('{reason}')", ci="true"))


class Tiers(unittest.TestCase):
    def test_the_summary_names_only_the_slow_tests_of_the_quick_tier(self):
        done = run(r"""
            report() { printf '<testcase name="%s" classname="crate::program" timestamp="2" time="%s"/>\n' "$@"; }
            stage_fast_tests() { slow_tests_in <(report short 9.999 long 10.001); }
            stage_slow_tests() { slow_tests_in <(report moved 50.000); }
            one_by_one fast-tests slow-tests
            summary
        """)
        self.assertEqual([line.strip() for line in done.stdout.splitlines() if " s: " in line], ["10 s: crate long"])

    def test_the_tiers_and_deploy_run_every_stage_once(self):
        done = run("""
            for stage in "${all_stages[@]}"; do eval "stage_${stage//-/_}() { :; }"; done
            { run_quick; run_rest; run_long; run_fuzzers; run_named "${deploy_stages[@]}"; } >/dev/null
            echo "${stages_started[@]}" "${split_stages[@]}"
            echo "${all_stages[@]}"
        """)
        started, known = done.stdout.splitlines()
        self.assertCountEqual(started.split(), known.split())

    def test_every_stage_that_is_defined_has_a_place(self):
        done = run("""
            compgen -A function stage_ | sed 's/^stage_//; s/_/-/g' | xargs echo "${split_stages[@]}"
            echo command "${all_stages[@]}"
        """)
        defined, known = done.stdout.splitlines()
        self.assertCountEqual(defined.split(), known.split())
