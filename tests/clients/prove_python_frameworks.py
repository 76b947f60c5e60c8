"""The programs of docs/reference/python-frameworks.md, with the real frameworks and PostgreSQL.

FRAMEWORKS_PYTHON has the packages of python_frameworks.txt, and POSTGRES_PROGRAMS is the folder with initdb.
"""

import contextlib
import json
import os
import pwd
import re
import shutil
import signal
import subprocess
import tempfile
import unittest
import urllib.error
import urllib.request
from collections.abc import Iterator
from pathlib import Path

from harness.ports import Ports
from harness.processes import PATIENCE_S, Server
from harness.repository import ROOT
from harness.waiting import wait_for

from cluster import BINARY, Cluster, new_folder, run

PYTHON = os.environ["FRAMEWORKS_PYTHON"]
POSTGRES = Path(os.environ["POSTGRES_PROGRAMS"])
PAGE = ROOT / "docs/reference/python-frameworks.md"
# Enough for every thread of a worker to have a connection.
INVOICES = 40
# A worker's poll lasts 2 s.
BEYOND_POLL_S = 3

# The rest of the applications.
FILES = {
    "billing/__init__.py": "",
    "billing/models.py": """
from django.db import models

class Booking(models.Model):
    seller = models.TextField()
    number = models.TextField()
""",
    "settings.py": """
INSTALLED_APPS = ["billing"]
DEFAULT_AUTO_FIELD = "django.db.models.AutoField"
DATABASES = {"default": {
    "ENGINE": "django.db.backends.postgresql", "NAME": "postgres", "CONN_MAX_AGE": None, "CONN_HEALTH_CHECKS": True
}}
""",
    "shop.py": """
import nsquorum

queue = nsquorum.Client()

def app(request, respond):
    published = queue.publish("invoices", "RE-1")
    respond("200 OK", [])
    return [published.id.encode()]
""",
}


class Database:
    """Listens only on a Unix socket in its own folder."""

    def __init__(self, folder: str) -> None:
        self.variables = {"PGHOST": folder, "PGPORT": "5432", "PGUSER": "billing", "PGDATABASE": "postgres"}
        self.env = os.environ | self.variables
        self.options = {"cwd": folder, "env": self.env}
        # PostgreSQL refuses to run as root.
        if os.geteuid() == 0:
            nobody = pwd.getpwnam("nobody")
            shutil.chown(folder, nobody.pw_uid)
            self.options |= {"user": nobody.pw_uid, "group": nobody.pw_gid, "extra_groups": []}
        run(POSTGRES / "initdb", "--username=billing", "--auth=trust", "--encoding=UTF8", "-N", "data", **self.options)
        self.start()
        self.sql("CREATE TABLE billing_booking (id serial, seller text, number text, UNIQUE (seller, number))")

    def start(self) -> None:
        command = [POSTGRES / "postgres", "-D", "data", "-k", self.variables["PGHOST"], "--listen_addresses="]
        self.process = Server("PostgreSQL", command, new_folder() / "log", **self.options)
        wait_for("PostgreSQL", lambda: subprocess.call([POSTGRES / "pg_isready", "-q"], env=self.env) == 0)

    def stop(self) -> None:
        # The fast shutdown, which does not wait for clients.
        self.process.stop(signal.SIGINT)

    def sql(self, statement: str) -> str:
        return run(POSTGRES / "psql", "-XAtc", statement, env=self.env).strip()

    def bookings(self) -> int:
        return int(self.sql("SELECT count(*) FROM billing_booking"))

    def until_locks(self, condition: str) -> None:
        query = f"SELECT 1 FROM pg_locks WHERE relation = 'billing_booking'::regclass AND {condition}"
        wait_for(f"a lock with {condition}", lambda: self.sql(query))

    @contextlib.contextmanager
    def locked(self) -> Iterator[None]:
        with subprocess.Popen([POSTGRES / "psql", "-Xq"], stdin=subprocess.PIPE, env=self.env) as session:
            os.write(session.stdin.fileno(), b"BEGIN; LOCK billing_booking;\n")
            self.until_locks("mode = 'AccessExclusiveLock' AND granted")
            yield


def get(url: str) -> tuple[int, str] | None:
    try:
        with urllib.request.urlopen(url, timeout=PATIENCE_S) as answer:
            return answer.status, answer.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()
    except urllib.error.URLError:
        return None


class Frameworks(unittest.TestCase):
    def setUp(self) -> None:
        self.cluster = Cluster(count=1)
        self.addCleanup(self.cluster.close)
        # Any failure of a handler keeps its message away for the rest of the test.
        self.command("channel set invoices billing http_receive=on max_attempts=8 retry=1h")
        self.database = Database(self.enterContext(tempfile.TemporaryDirectory(prefix="postgres-")))
        self.addCleanup(self.database.stop)
        self.ports = self.enterContext(Ports())
        self.published = 0
        self.folder = new_folder()
        programs = dict(re.findall(r"^```python\n# (\S+)\n(.*?)^```$", PAGE.read_text(), re.M | re.S))
        for name, text in (FILES | programs).items():
            (self.folder / name).parent.mkdir(parents=True, exist_ok=True)
            (self.folder / name).write_text(text)

    def command(self, line: str) -> None:
        run(BINARY, *line.split(), env=self.cluster.environment("ops"))

    def start(self, *arguments: str, account: str = "billing") -> Server:
        env = self.cluster.environment(account) | self.database.variables
        env |= {"DATABASE_URL": "", "DJANGO_SETTINGS_MODULE": "settings", "HOME": str(self.folder)}
        program = Server("the application", [PYTHON, *arguments], self.folder / "log", cwd=self.folder, env=env)
        self.addCleanup(program.stop, signal.SIGKILL)
        return program

    def start_fastapi(self, loop: str) -> Server:
        return self.start("-m", "uvicorn", "service:app", f"--port={self.ports.port('http')}", f"--loop={loop}")

    def publish(self, count: int) -> None:
        numbers = range(self.published, self.published + count)
        self.cluster.publish("invoices", *(json.dumps({"seller": "S1", "number": f"RE-{n}"}) for n in numbers))
        self.published += count

    def expect_all_booked(self) -> None:
        self.cluster.until_states("invoices")
        self.assertEqual(self.database.bookings(), self.published)

    def expect_bookings_around_a_restart_of_the_database(self) -> None:
        self.publish(INVOICES)
        self.expect_all_booked()
        self.database.stop()
        self.database.start()
        self.publish(INVOICES)
        self.expect_all_booked()

    def expect_sigterm_to_let_a_handler_finish(self, program: Server) -> None:
        with self.database.locked():
            self.publish(1)
            self.database.until_locks("NOT granted")
            program.terminate()
            # The handler outlasts the worker's last poll.
            with self.assertRaises(subprocess.TimeoutExpired):
                program.wait(BEYOND_POLL_S)
        # After its shutdown, uvicorn raises the signal again.
        self.assertIn(program.wait(PATIENCE_S), (0, -signal.SIGTERM))
        self.assertEqual(self.cluster.unfinished("invoices"), [])
        self.assertEqual(self.database.bookings(), self.published)

    def until_health(self, status: int, state: str) -> None:
        url = f"http://{self.ports.address('http')}/health"
        wait_for(f"the state {state}", lambda: get(url) == (status, f'{{"worker":"{state}"}}'))

    def test_django_outlasts_its_database_and_stops_cleanly(self) -> None:
        program = self.start("-m", "django", "book_invoices")
        self.expect_bookings_around_a_restart_of_the_database()
        self.expect_sigterm_to_let_a_handler_finish(program)

    def test_fastapi_outlasts_its_database_and_stops_cleanly(self) -> None:
        program = self.start_fastapi("uvloop")
        self.expect_bookings_around_a_restart_of_the_database()
        self.expect_sigterm_to_let_a_handler_finish(program)

    def test_fastapis_probe_fails_only_when_a_restart_is_needed(self) -> None:
        program = self.start_fastapi("asyncio")
        self.until_health(200, "working")
        with self.cluster.killed(self.cluster.nodes[0]):
            self.until_health(200, "unreachable")
        self.until_health(200, "working")
        self.command("channel set invoices billing http_receive=off")
        self.until_health(503, "stopped")
        wait_for("the error in the log", lambda: "HTTP_RECEIVE_OFF" in program.text())

    def test_a_plain_asyncio_program_stops_cleanly(self) -> None:
        self.expect_sigterm_to_let_a_handler_finish(self.start("main.py"))

    def test_a_preloaded_client_publishes_over_tls_under_gevent(self) -> None:
        address = self.ports.address("http")
        program = self.start("-m", "gunicorn", "--preload", "-k", "gevent", "-b", address, "shop:app", account="shop")
        # Unlike SIGKILL, this also ends gunicorn's children.
        self.addCleanup(program.stop)
        self.assertEqual(wait_for("an answer", lambda: get(f"http://{address}/")), (200, "0000000000000001"))
