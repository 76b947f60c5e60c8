"""The application of docs/reference/spring.md, with the built jar and the real Spring Boot."""

import json
import os
import re
import shutil
import unittest
import urllib.error
import urllib.request
import zipfile

from harness.ports import Ports
from harness.processes import PATIENCE_S, Server
from harness.repository import ROOT
from harness.waiting import wait_for

from cluster import BINARY, Cluster, new_folder, run
from drivers import HERE, JAVA

COPY_DEPENDENCIES = "org.apache.maven.plugins:maven-dependency-plugin:3.6.1:copy-dependencies"
# The worker's concurrency on the page.
PLACES = 8
TOPICS = """
[topics.invoices]
dedup_key = "json:/number"

[topics.invoices.channels.billing]
http_receive = "on"
max_attempts = 3
retry = "1h"
"""


def blocks(language):
    return re.findall(rf"^```{language}\n(.*?)^```$", (ROOT / "docs/reference/spring.md").read_text(), re.M | re.S)


def build(folder):
    """Compiles the page's classes, and returns their class path."""
    library = shutil.copytree(ROOT / "clients/java", folder / "library", ignore=shutil.ignore_patterns("target"))
    run("mvn", "-B", "-q", "package", cwd=library)
    jars = folder / "jars"
    run("mvn", "-B", "-q", "-f", HERE / "spring/pom.xml", COPY_DEPENDENCIES, f"-DoutputDirectory={jars}")
    [jar] = library.glob("target/nsquorum-*.jar")
    shutil.copy(jar, jars)

    sources = [HERE / "spring/SlowDatabase.java"]
    for text in blocks("java"):
        name = re.search(r"^(?:public )?class (\w+)", text, re.M)[1]
        sources.append(folder / f"{name}.java")
        sources[-1].write_text(text)
    classes = folder / "classes"
    run("javac", "-parameters", "-cp", f"{jars}/*", "-d", classes, *sources)
    [properties] = blocks("properties")
    (classes / "application.properties").write_text(properties)
    shutil.copy(HERE / "spring/schema.sql", classes)
    return f"{classes}:{jars}/*"


class Spring(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.folder = new_folder()
        cls.java = [*JAVA, "-cp", build(cls.folder)]
        (cls.folder / "topics.toml").write_text(TOPICS)

    def start_application(self):
        self.cluster = Cluster(count=1)
        self.addCleanup(self.cluster.close)
        operator = self.cluster.environment("ops")
        run(BINARY, "apply", self.folder / "topics.toml", env=operator)
        ports = self.enterContext(Ports())
        self.url = f"http://{ports.address('http')}"
        self.database = f"jdbc:h2:{new_folder()}/database;DB_CLOSE_ON_EXIT=FALSE"
        properties = [
            *("--server.address=127.0.0.1", f"--server.port={ports.port('http')}"),
            *(f"--spring.datasource.url={self.database}", "--spring.sql.init.mode=always"),
            *("--spring.datasource.username=test", "--management.endpoint.health.show-details=always"),
        ]
        command = [*self.java, "billing.Application", *properties]
        self.application = Server("the application", command, new_folder() / "log", env=operator)
        self.addCleanup(self.application.kill)
        wait_for("the application's start", lambda: "Started Application" in self.application.text(), 3 * PATIENCE_S)

    def request(self, path, body=None):
        request = urllib.request.Request(self.url + path, body, {"Content-Type": "text/plain"})
        try:
            return urllib.request.urlopen(request, timeout=PATIENCE_S)
        except urllib.error.HTTPError as error:
            return error

    def issue(self, **invoice):
        with self.request("/invoices", json.dumps(invoice).encode()) as answer:
            return answer.status

    def liveness_status_once(self, state):
        def find():
            with self.request("/actuator/health/liveness") as answer:
                return json.load(answer)["components"]["billing"]["details"]["state"] == state and answer.status

        return wait_for(f"a worker that is {state}", find)

    def count_rows(self, table):
        login = ["-url", self.database, "-user", "test", "-password", ""]
        output = run(*self.java, "org.h2.tools.Shell", *login, "-sql", f"SELECT count(*) FROM {table}")
        return int(output.splitlines()[1])

    def test_a_refused_publish_rolls_its_transaction_back(self):
        self.start_application()
        self.assertEqual(self.issue(number="RE-1"), 200)
        self.assertEqual(self.issue(lacks="its number"), 500)
        self.application.stop()
        self.assertIn("KEY_MISSING", self.application.text())
        self.assertEqual(self.count_rows("issued"), 1)

    def test_sigterm_lets_the_handlers_end_before_the_pool_closes(self):
        self.start_application()
        for number in range(PLACES):
            self.assertEqual(self.issue(number=number, speed="slow"), 200)
        wait_for("all handlers", lambda: self.application.text().count("holding a booking") == PLACES)
        self.assertEqual(self.application.stop(), 143)
        self.assertEqual(self.cluster.unfinished("invoices"), [])
        self.assertEqual(self.count_rows("booked"), PLACES)

    def test_the_probe_outlasts_an_outage_and_fails_once_the_worker_has_ended(self):
        self.start_application()
        self.assertEqual(self.liveness_status_once("WORKING"), 200)
        with self.cluster.killed(self.cluster.nodes[0]):
            self.assertEqual(self.liveness_status_once("UNREACHABLE"), 200)
        run(BINARY, "channel", "set", "invoices", "billing", "http_receive=off", env=self.cluster.environment("ops"))
        self.assertEqual(self.liveness_status_once("STOPPED"), 503)

    def test_the_pages_test_passes_and_leaves_nothing(self):
        temporary = new_folder()
        launcher = ["org.junit.platform.console.ConsoleLauncher", "execute", "--fail-if-no-tests"]
        variables = os.environ | {"JDK_JAVA_OPTIONS": f"-Djava.io.tmpdir={temporary}"}
        run(*self.java, *launcher, "--select-class=billing.BillingTest", cwd=self.folder, env=variables)
        self.assertEqual(list(temporary.glob("nsquorum-*")), [])

    def test_the_jar_has_no_class_that_could_displace_an_applications_own(self):
        with zipfile.ZipFile(*self.folder.glob("jars/nsquorum-*.jar")) as jar:
            self.assertEqual({name.partition("/")[0] for name in jar.namelist()}, {"META-INF", "nsquorum"})
            self.assertIn(b"Apache HttpComponents", jar.read("META-INF/NOTICE"))
