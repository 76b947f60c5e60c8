"""The libraries take every form of token, certificate, key and server list that the command takes.

They send no token over a network in clear text unasked.
"""

import functools
import os
import unittest
from dataclasses import dataclass, field

from cluster import BINARY, Cluster, new_folder, run
from drivers import Driver, expect, play, play_by_name

OTHER_FORMS = """
umask 077
openssl x509 -in ca.pem -text -out text.pem
openssl req -x509 -key ca.key -out plain.pem -subj /CN=authority
openssl ec -in node.key -out sec1.key
openssl req -x509 -newkey rsa:2048 -noenc -keyout rsa.key -out rsa.pem -subj /CN=shop -CA ca.pem -CAkey ca.key \
    -addext basicConstraints=CA:FALSE
openssl rsa -traditional -in rsa.key -out pkcs1.key
"""


@dataclass
class Form:
    """What differs from the manual's settings. Both fields are by variable, without `NSQUORUM_`."""

    name: str
    files: dict[str, bytes] = field(default_factory=dict)
    variables: dict[str, str] = field(default_factory=dict)


def forms(cluster):
    def read(name):
        return (cluster.folder / name).read_bytes()

    token = cluster.token("shop") + "\r\n"
    [url] = cluster.urls()
    return [
        Form("as in the manual"),
        Form("a token with a byte order mark", files={"TOKEN_FILE": token.encode("utf-8-sig")}),
        Form("a token in UTF-16", files={"TOKEN_FILE": token.encode("utf-16")}),
        Form("an authority with a byte order mark", files={"TLS_CA": read("ca.pem").decode().encode("utf-8-sig")}),
        Form("an authority below its text", files={"TLS_CA": read("text.pem")}),
        Form("an authority without keyUsage", files={"TLS_CA": read("plain.pem")}),
        Form("a key in PKCS #1", files={"TLS_CERT": read("rsa.pem"), "TLS_KEY": read("pkcs1.key")}),
        Form("a key in SEC 1", files={"TLS_KEY": read("sec1.key")}),
        Form("empty variables", variables={"TLS_CERT": "", "TLS_KEY": ""}),
        Form("servers with a last comma", variables={"SERVER": f"{url},"}),
        Form("servers with comma, space and slash", variables={"SERVER": f"{url}/, {url}/"}),
    ]


def prepare(form, cluster, folder):
    """Writes the form's files into the folder, and returns its variables."""
    usual = {"TOKEN_FILE": "shop.token", "TLS_CA": "ca.pem", "TLS_CERT": "node.pem", "TLS_KEY": "node.key"}
    variables = {"SERVER": cluster.urls()[0]}
    for variable, name in usual.items():
        file = folder / name
        file.touch(0o600)
        file.write_bytes(form.files.get(variable) or (cluster.folder / name).read_bytes())
        variables[variable] = str(file)
    return {f"NSQUORUM_{name}": value for name, value in (variables | form.variables).items()}


class Settings(unittest.TestCase):
    def test_the_command_and_the_libraries_take_the_same_forms(self):
        cluster = Cluster(count=1)
        self.addCleanup(cluster.close)
        run("sh", "-ec", OTHER_FORMS, cwd=cluster.folder)
        topic = cluster.new_topic()
        folder = new_folder()

        @functools.cache
        def driver_with(name, **variables):
            """Forms that differ only in their files share a process."""
            driver = Driver(name, env=os.environ | variables)
            self.addCleanup(driver.process.kill)
            return driver

        def scene(library, variables):
            expect(driver_with(library, **variables).client().publish(topic, "x"), outcome="ok")

        for form in forms(cluster):
            with self.subTest(form=form.name):
                variables = prepare(form, cluster, folder)
                run(BINARY, "pub", topic, "x", "--header=a=b", env=os.environ | variables)
                play_by_name(self, functools.partial(scene, variables=variables))

    def test_a_token_needs_loopback_or_a_scheme(self):
        # No client here makes a request, so none connects.
        loopback = ["127.0.0.1", "127.255.0.9:80", "[::1]:4151", "[0:0:0:0:0:0:0:1]", "localhost", "LocalHost:4151"]
        others = ["queue.test", "192.0.2.1", "[2001:db8::1]", "127.0.0.1.test", "127.0.0.256", "localhost.test"]

        def scene(driver):
            driver.client(servers=others)
            driver.client(servers=loopback, token="s3cret")
            for host in others:
                driver.client(servers=[f"http://{host}", f"https://{host}"], token="s3cret")
                answer = driver.begin("connect", name="bad", servers=["localhost", host], token="s3cret").take()
                self.assertIn("write https://", expect(answer, outcome="error").detail)
                self.assertIn(f"http://{host}:4151 to accept clear text", answer.detail)
                self.assertNotIn("s3cret", answer.detail)

        play(self, scene)

    def test_a_token_from_a_file_or_variable_needs_a_scheme_too(self):
        file = new_folder() / "token"
        file.write_text("s3cret")
        variables = {"NSQUORUM_SERVER": "queue.test:5151", "NSQUORUM_TOKEN_FILE": str(file)}

        def scene(library):
            driver = Driver(library, env=os.environ | variables)
            self.addCleanup(driver.process.kill)
            for settings in ({}, {"servers": ["queue.test:5151"], "token_file": str(file)}):
                answer = expect(driver.begin("connect", name="bad", **settings).take(), outcome="error")
                self.assertIn("http://queue.test:5151 to accept clear text", answer.detail)

        play_by_name(self, scene)
