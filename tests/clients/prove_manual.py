"""The first programs of docs/clients.md, with the built packages and outside the checkout, through three faults."""

import json
import os
import re
import shlex
import subprocess
import time
import unittest
import zipfile
from collections import defaultdict

import nsquorum.testing
from harness.processes import PATIENCE_S, Server
from harness.repository import ROOT
from harness.waiting import wait_for

import installed
from cluster import BINARY, Cluster, new_folder, run

INVOICES = 10_000
CUSTOMERS = 100
PRODUCERS = 4
WORKERS = 2
# Each fault has its part of the invoices, and the last part comes after all faults.
PART = INVOICES // 4
# Longer than two attempts, and shorter than a publish's timeout.
STALL_S = 15
TRACED_GO_PROGRAM = """package main

import (
    "context"
    "fmt"
    "os"

    "go.opentelemetry.io/otel"
    "nsquorum.invalid/nsquorum"
    "nsquorum.invalid/nsquorum/nsquorumotel"
)

func main() {
    tracer := nsquorumotel.NewTracer(otel.GetTracerProvider())
    queue, _ := nsquorum.NewClient(nsquorum.Config{Servers: os.Args[1:], Tracer: tracer})
    published, err := queue.Publish(context.Background(), "t", []byte("x"), nil)
    fmt.Println(published.ID, err)
}
"""
MODULAR_JAVA_PROGRAM = """package shop;

public class Shop {
    public static void main(String[] arguments) throws Exception {
        System.out.print(nsquorum.Client.builder(arguments[0]).build().publish("t", "x").id().get());
    }
}
"""


def blocks(language, page="docs/clients.md"):
    return re.findall(rf"^```{language}\n(.*?)^```$", (ROOT / page).read_text(), re.M | re.S)


def go_commands(page, beginning):
    return next(block for block in blocks("sh", page) if block.startswith(beginning))


class Ledger:
    """What the workers have printed."""

    def __init__(self, file):
        self.file = file

    def deliveries(self):
        return self.file.read_text().split("\n")[:-1]

    def until_booked(self, count):
        wait_for(f"{count} bookings", lambda: len(set(self.deliveries())) >= count, 5 * PATIENCE_S)

    def numbers_by_customer(self):
        numbers = defaultdict(list)
        for invoice in map(json.loads, self.deliveries()):
            numbers[invoice["customer"]].append(invoice["number"])
        return numbers


class Manual(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        installed.hide_checkout()

    def setUp(self):
        self.folder = new_folder()

    def write_programs(self, language, *names):
        for name, text in zip(names, blocks(language), strict=False):
            self.assertLessEqual(len(text.splitlines()), 10)
            (self.folder / name).write_text(text)

    def test_pip_installs_from_a_git_url(self):
        python = installed.python_with(f"git+{ROOT.as_uri()}#subdirectory=clients/python")
        program = "import nsquorum.testing as t\nwith t.Server() as node: print(node.client.publish('t', 'x').id)"
        self.assertEqual(run(python, "-c", program, cwd=self.folder), "0000000000000001\n")

    def test_the_packages_have_types_sources_javadoc_and_the_licence(self):
        for pattern, member in [
            ("*.whl", "nsquorum/py.typed"),
            ("*-sources.jar", "nsquorum/Client.java"),
            ("*-javadoc.jar", "nsquorum/Client.html"),
            ("*[0-9].jar", "META-INF/LICENSE"),
        ]:
            with zipfile.ZipFile(*installed.packages().glob(pattern)) as package:
                self.assertTrue(any(name.endswith(member) for name in package.namelist()), member)

    def test_the_jar_works_alone_on_the_module_path(self):
        [jar] = installed.packages().glob("*[0-9].jar")
        (self.folder / "module-info.java").write_text("module shop { requires nsquorum; }")
        (self.folder / "Shop.java").write_text(MODULAR_JAVA_PROGRAM)
        run("javac", "-p", jar, "-d", "out", "module-info.java", "Shop.java", cwd=self.folder)
        with nsquorum.testing.Server() as node:
            printed = run("java", "-p", f"out:{jar}", "-m", "shop/shop.Shop", node.url, cwd=self.folder)
        self.assertEqual(printed, "0000000000000001")

    def test_python(self):
        python = installed.python_with_wheel()
        self.write_programs("python", "shop.py", "billing.py")
        self.book_through_faults([python, "shop.py"], [python, "billing.py"])

    def test_java(self):
        self.write_programs("java", "Shop.java", "Billing.java")
        java = installed.compile_with_jar(self.folder)
        self.book_through_faults([*java, "Shop"], [*java, "Billing"])

    def test_go(self):
        install = go_commands("docs/clients.md", "go mod edit").replace("CHECKOUT", shlex.quote(str(ROOT)))
        producer, worker = [installed.build_with_go(program, install) for program in blocks("go")]
        self.book_through_faults([producer], [worker])

    def test_go_installs_both_modules_from_a_git_url(self):
        """Git takes the made-up URL to this repository, of which it sees only what is committed."""
        repository = "git.invalid/shop/nsquorum"
        commit = run("git", "rev-parse", "HEAD", cwd=ROOT).strip()
        install = go_commands("docs/reference/libraries.md", "export GOPRIVATE")
        install = install.replace("HOST/PATH", repository).replace("COMMIT", commit)
        # The newest OpenTelemetry does not build with Debian 12's Go.
        install = f"go mod edit -require go.opentelemetry.io/otel@v1.17.0\n{install}"
        config = self.folder / "gitconfig"
        urls = f"insteadOf = https://{repository}\ninsteadOf = https://{repository}.git\n"
        config.write_text(f'[url "{ROOT.as_uri()}"]\n{urls}')
        # With its own cache of modules, Go cannot use an earlier run's download.
        variables = {"GIT_CONFIG_GLOBAL": str(config), "GOMODCACHE": str(self.folder / "modules")}
        variables |= {"GIT_ALLOW_PROTOCOL": "https:file", "GOFLAGS": "-buildvcs=false -modcacherw"}
        program = installed.build_with_go(TRACED_GO_PROGRAM, install, **variables)
        self.assertIn(f"{repository}.git/clients/go/nsquorumotel", run("go", "version", "-m", program))
        with nsquorum.testing.Server() as node:
            self.assertEqual(run(program, node.url), "0000000000000001 <nil>\n")

    def start(self, count, name, command, **options):
        log = self.folder / f"{name}.log"
        return [Server(name, command, log, cwd=self.folder, **options) for _ in range(count)]

    def book_through_faults(self, producer, worker):
        cluster = Cluster()
        self.addCleanup(cluster.close)
        set_up = next(block for block in blocks("sh") if block.startswith("nsquorum topic set invoices"))
        run("sh", "-ec", set_up.replace("nsquorum", '"$0"'), BINARY, env=cluster.environment("ops"))
        leader = cluster.leader("invoices")
        ledger = Ledger(self.folder / "ledger")
        with ledger.file.open("ab") as out:
            workers = self.start(WORKERS, "worker", worker, env=cluster.environment("billing", leader), stdout=out)
        shops = self.start(PRODUCERS, "shop", producer, env=cluster.environment("shop", leader), stdin=subprocess.PIPE)

        def begin_part(part):
            for number in range(part * PART, (part + 1) * PART):
                invoice = {"seller": "S1", "number": number, "customer": number % CUSTOMERS}
                shop = shops[invoice["customer"] % PRODUCERS]
                os.write(shop.stdin.fileno(), json.dumps(invoice).encode() + b"\n")
            ledger.until_booked(part * PART + PART // 10)

        begin_part(0)
        with cluster.killed(cluster.leader("invoices")):
            ledger.until_booked(PART)
        begin_part(1)
        # The clients have moved on to this node.
        with cluster.frozen(next(node for node in cluster.nodes if node is not leader)):
            ledger.until_booked(2 * PART)
        begin_part(2)
        with cluster.stalled_disks():
            time.sleep(STALL_S)
            self.assertLess(len(set(ledger.deliveries())), 3 * PART)
        begin_part(3)
        ledger.until_booked(INVOICES)

        for shop in shops:
            shop.stdin.close()
            self.assertEqual(shop.wait(PATIENCE_S), 0)
        wait_for("an empty channel", lambda: not cluster.unfinished("invoices"))
        for process in workers:
            self.assertIn(process.stop(), (0, 143))
        expected = {customer: list(range(customer, INVOICES, CUSTOMERS)) for customer in range(CUSTOMERS)}
        self.assertEqual(ledger.numbers_by_customer(), expected)
        # Ids count from 1, so nothing was stored twice if this one is the last.
        last = cluster.request("GET", "/messages", topic="invoices", **{"from": f"{INVOICES:016x}"})
        self.assertEqual(len(last.splitlines()), 1)
        print(f"{INVOICES} invoices booked in order, each once", flush=True)
