"""Which figures are published, which rates are measured, and how the systems take turns."""

import contextlib
import io
import unittest
from dataclasses import replace
from pathlib import Path
from xml.etree import ElementTree

import tomllib

from cluster import Failure
from production import node_settings, topic_settings
from rates import SYSTEMS, take_turns
from rates_chart import svg
from rates_results import Run, SystemResult
from rates_search import confirm, probe, warm_up
from rates_table import highest_rate, markdown

RISING = {200: 10, 400: 99, 500: 100}


def run(rate=200, p99_ms=10, cpu_us=4560, jit_share=0):
    return Run(rate, rate, p99_ms / 2, p99_ms, cpu_us, jit_share, rss_mib=1)


def result(p99s_ms, system="nats"):
    runs = [run(rate, p99_ms) for rate, p99_ms in p99s_ms.items()]
    return SystemResult(system, "1", 2, 50, 200, 8, warm_up=[run()] * 3, runs=runs)


def with_knee(knee):
    return lambda rate: run(rate, 99 * rate / knee)


class Publishing(unittest.TestCase):
    def assert_withheld(self, measured, reason):
        for shown in (markdown([measured]), svg([measured])):
            self.assertIn("this machine cannot measure it", shown)
            self.assertIn(reason, shown)
            self.assertNotIn("4.56", shown)
            self.assertNotIn("polyline", shown)

    def test_processor_time_leads_and_the_missing_tls_is_named(self):
        self.assertIn("| NATS | syncs; no TLS, no encryption | 4.56 | 400 |", markdown([result(RISING)]))
        words = " ".join(ElementTree.fromstring(svg([result(RISING)])).itertext())
        self.assertRegex(words, "(?s)no TLS.*4.56 ms.*NATS: 400")

    def test_a_cold_system_has_no_figures(self):
        for reason, runs in {
            "JIT compilers stay busy": [run(jit_share=0.2)] * 3,
            "does not level off": [run(cpu_us=cost) for cost in (1200, 1100, 1000)],
            "has not ended": [run(400), run(), run()],
        }.items():
            self.assert_withheld(replace(result(RISING), warm_up=runs), reason)

    def test_a_noisy_p99_withholds_no_figure(self):
        for p99s_ms, shown in [
            ({200: 80, 400: 40, 500: 300}, "400"),
            ({200: 105, 400: 95, 500: 300}, "400 (noisy)"),
            ({200: 50, 400: 50}, "at least 400"),
        ]:
            self.assertIn(f"| 4.56 | {shown} |", markdown([result(p99s_ms)]))

    def test_every_system_has_a_row_and_a_line(self):
        results = [result(RISING, system) for system in SYSTEMS]
        self.assertIn("| nsquorum, Go library | syncs; order, TLS", markdown(results))
        self.assertEqual(svg(results).count("<polyline"), len(SYSTEMS))

    def test_a_system_that_falls_behind_the_common_rate_has_no_figures(self):
        measured = result({100: 20, 125: 200})
        measured.runs.append(replace(run(200, 900), delivered=150))
        self.assert_withheld(measured, "does not keep 200")

    def test_a_system_that_never_meets_the_bound_has_no_figures(self):
        self.assert_withheld(result({50: 110, 100: 200, 200: 400}), "no rate that was tried")

    def test_the_median_of_the_runs_decides(self):
        measured = result(RISING)
        measured.runs += [run(400, 5000), run(400, 50), run(500, 20), run(500, 120)]
        self.assertEqual(highest_rate(measured), "400")


class Searching(unittest.TestCase):
    def test_the_knee_is_found_although_the_probes_err(self):
        for knee, probed in [(100, 100), (200, 200), (1000, 1000), (800, 1600), (1250, 800)]:
            measured = result({})
            list(confirm(measured, with_knee(knee), probe(measured, with_knee(probed))))
            self.assertIsNone(measured.why_unmeasurable())
            self.assertEqual(highest_rate(measured), f"{knee:,}")
            self.assertEqual(len(measured.runs), 5 * len(measured.points()))

    def test_a_search_that_ends_below_the_knee_says_so(self):
        measured = result({})
        list(confirm(measured, with_knee(8000), 400))
        self.assertEqual(highest_rate(measured), "at least 800")

    def test_a_search_that_begins_far_above_the_knee_finds_it(self):
        measured = result({})
        list(confirm(measured, with_knee(400), 2000))
        self.assertEqual(highest_rate(measured), "400")

    def test_a_noisy_miss_does_not_end_the_climb(self):
        p99s_ms = {200: [10] * 5, 400: [150] * 4 + [20], 500: [30] * 4 + [150], 640: [200] * 5}
        measured = result({})
        list(confirm(measured, lambda rate: run(rate, p99s_ms[rate].pop()), 400))
        self.assertEqual(highest_rate(measured), "500 (noisy)")

    def test_one_stall_does_not_end_the_probes(self):
        p99s_ms = iter([10, 500, 20, 30, 200, 200])
        self.assertEqual(probe(result({}), lambda rate: run(rate, next(p99s_ms))), 500)

    def test_a_jvm_gets_more_load_until_it_is_warm(self):
        measured = replace(result({}), warm_up=[])
        shares = iter([0.5, 0.3, 0.05, 0.05, 0.05, 0.05])
        warm_up(measured, lambda rate: run(rate, jit_share=next(shares)), lambda: True)
        self.assertEqual([each.rate for each in measured.warm_up], [200, 320, 500, 200, 200, 200])

    def test_a_warm_up_ends_with_its_time(self):
        measured = replace(result({}), warm_up=[])
        warm_up(measured, lambda rate: run(rate, jit_share=0.5), lambda: len(measured.warm_up) < 5)
        self.assertEqual(measured.why_cold(), "its JIT compilers stay busy")


class Running(unittest.TestCase):
    def test_the_systems_take_turns_and_outlast_one_that_fails(self):
        turns = []

        def search(name, runs, fails=False):
            for _ in range(runs):
                turns.append(name)
                yield run()
            if fails:
                raise Failure("lost")

        with contextlib.redirect_stderr(io.StringIO()):
            failed = take_turns({"a": search("a", 2), "b": search("b", 1, fails=True), "c": search("c", 3)})
        self.assertEqual(("".join(turns), failed), ("abcacc", ["b"]))

    def test_the_production_page_gives_what_the_chart_claims(self):
        node = tomllib.loads(node_settings(Path("/bench")))
        self.assertEqual(node["tls_required"], "true")
        self.assertEqual(node["encryption_key_file"], "/bench/keys")
        self.assertTrue(node["require_accounts"])
        self.assertNotIn(".example", str(node))
        topic = tomllib.loads(topic_settings(2))["topics"]["t-1"]
        self.assertEqual(topic["compression"], "on")
        self.assertEqual(topic["dedup_key"], "json:/seller,json:/number")
        self.assertEqual(topic["order_key"], "json:/customer")
        self.assertEqual(list(topic["channels"]), ["c"])
        self.assertEqual(topic["channels"]["c"]["order"], "on")
