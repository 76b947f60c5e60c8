"""Running nodes report files that would stop their next start, and the ways in which they differ from each other."""

import collections
import json
import os
import resource
import shlex
import socket
import subprocess

from harness.nodes import seed_flags
from harness.processes import PATIENCE_S, Server
from harness.waiting import until

from fixture import ACCOUNTS, CERTIFICATE, NODES, NodesTest

MAY_NOT_STOP = 3


class SetUp(NodesTest):
    def problems(self, code, node=0):
        """The texts of the problems with this code, as one node sees them."""
        problems = self.request("GET /api/v1/problems", "ops", node=node).json()["items"]
        return sorted(problem["text"] for problem in problems if problem["code"] == code)

    def until_strictly_healthy(self):
        until(lambda: (done := self.ask("status --strict", code=None)).returncode == 0 or done, "no warning is left")


class NextStart(SetUp):
    """Each node has files of its own, so that three faults can be tried at once."""

    def configure(self, node, secret, other_secret=None):
        text = f'cluster_secret_file = "{secret}{node}"\n'
        if other_secret:
            text += f'cluster_other_secret_file = "{other_secret}{node}"\n'
        self.write(f"config{node}", text)

    def start_with_own_files(self):
        """Nodes 1 and 2 accept a second secret. Node 2 gets its key through a pipe."""
        self.write_certificate()
        self.configure(0, "secret")
        self.configure(1, "secret", "new-secret")
        self.configure(2, "secret", "new-secret")
        for node in NODES:
            for name in ("tokens", "key", "secret", "new-secret", "cert.pem"):
                self.write(f"{name}{node}", self.read(name))
        os.mkfifo(self.folder / "pipe", 0o600)
        for node, key in enumerate(("key0", "key1", "pipe")):
            flags = f"{shlex.join(seed_flags(self.nodes))} --node-name queue{node} --config config{node}"
            flags += f" --admin-tokens-file tokens{node} --require-accounts --encryption-key-file {key}"
            self.start(node, f"{flags} --tls-cert cert.pem{node} --tls-key key.pem")
        subprocess.run(["cp", "key", "pipe"], check=True, timeout=PATIENCE_S, **self.options)
        self.until_healthy()

    def assert_reported(self, causes):
        """`causes` has a pattern for each node that must be reported. Another node is asked about it."""
        for node, cause in causes.items():
            other = (node + 1) % len(NODES)
            until(lambda other=other: len(found := self.start_failures(other)) == len(causes) or found, f"{causes}")
            self.assertRegex("\n".join(self.start_failures(other)), f"queue{node}.* could not start again: .*{cause}")
            self.assertRegex(self.ask(f"node check queue{node}", node=other, code=MAY_NOT_STOP).stdout, cause)
        strict = self.ask("status --strict", code=None)
        self.assertNotEqual(strict.returncode, 0)
        self.assertIn("could not start again", strict.stdout)

    def start_failures(self, node):
        return self.problems("next_start_fails", node)

    def until_repaired(self):
        self.until_equal(lambda: [text for node in NODES for text in self.start_failures(node)], [])
        self.until_strictly_healthy()
        self.until_equal(lambda: {self.ask(f"node check queue{node}", code=None).returncode for node in NODES}, {0})

    def test_a_file_that_would_stop_the_next_start_is_a_problem_until_it_is_repaired(self):
        self.start_with_own_files()
        self.until_repaired()

        self.write("key0", self.read("new-key"))
        (self.folder / "key1").unlink()
        self.write("tokens2", self.read("tokens") + f"shop team {'ab' * 32} pubish=invoices\n")
        self.assert_reported({0: "encrypted with", 1: "key1", 2: "tokens2: line 2"})
        self.write("key0", self.read("key"))
        self.write("key1", self.read("key"))
        self.write("tokens2", self.read("tokens"))
        self.until_repaired()

        (self.folder / "key0").chmod(0o644)
        self.write("config1", self.read("config1") + 'msg_timout = "1m"\n')
        self.write("secret2", "a secret that no other node has\n")
        self.assert_reported({0: "key0", 1: "config1", 2: "cluster secret has changed"})
        (self.folder / "key0").chmod(0o600)
        self.configure(1, "secret", "new-secret")
        self.write("secret2", self.read("secret"))
        self.until_repaired()

        # Node 0 has missed the first round of the secret's change. The check must not trust an older look at the files.
        self.configure(1, "new-secret", "secret")
        self.assertIn("a peer would refuse", self.ask("node check queue1", code=MAY_NOT_STOP).stdout)
        self.configure(1, "secret", "new-secret")

        # Two nodes are prepared for a neighbouring round. A broken certificate shows when a node has read its files
        # again: if the round were a problem, that problem would stay after the certificate's repair.
        self.configure(0, "secret", "new-secret")
        self.configure(2, "secret")
        for node in NODES:
            self.write(f"cert.pem{node}", self.read("cert.pem")[:200])
        self.assert_reported(dict.fromkeys(NODES, "TLS"))
        for node in NODES:
            self.write(f"cert.pem{node}", self.read("cert.pem"))
        self.until_repaired()

    def test_a_spoiled_private_key_is_not_quoted_and_blanks_do_not_spoil_it(self):
        self.write_certificate()
        key = self.read("key.pem")
        self.write("key.pem", key.replace("\n", " \r\n  "))
        self.start_alone(f"{ACCOUNTS} {CERTIFICATE}")
        self.write("key.pem", " ".join(key.split()))
        until(lambda: len(self.start_failures(0)) == 1, "the key is reported")
        self.assertRegex(self.start_failures(0)[0], r"key\.pem: (a PEM section has no END line|it is not valid PEM)$")
        self.assertNotRegex(self.nodes[0].process.text(), r"(\d+, ){9}")

    def test_addresses_and_directories_that_would_stop_the_next_start_are_reported(self):
        self.write("config", "")
        self.start_cluster("--admin-tokens-file tokens", ("--config config --node-name edited", "", ""))
        checking = f"{self.serve_command(0)} {shlex.join(seed_flags(self.nodes))} --cluster-secret-file secret --check"
        self.nsquorum(checking)
        self.write("config", f'peer_broadcast_address = "{self.nodes[1].peer}"\n')
        self.assertIn("that of the node at", self.ask("node check edited", code=MAY_NOT_STOP).stdout)

        own_data, own_http = f"--data-path={self.nodes[0].data}", f"--http-address={self.address(0)}"
        for wrong, cause in (
            (f"{checking} --config config", "that of the node at"),
            (checking.replace("--cluster-seeds=127.0.0.1", "--cluster-seeds=localhost"), "not one of --cluster-seeds"),
            (checking.replace(own_data, f"--data-path={self.folder}"), "choose an empty directory"),
            (checking.replace(own_http, f"--http-address={self.nodes[0].tcp}"), "--tcp-address has that port"),
        ):
            with self.subTest(cause):
                self.assertIn(cause, self.nsquorum(wrong, code=2).stderr)

    def test_a_new_port_that_is_taken_after_the_edit_is_reported(self):
        node = self.nodes[0]
        self.write("config", 'lookup_tcp_address = ""\n')
        command = self.serve_command(0).replace("--lookup-tcp-address=", "--config config")
        command = [node.binary, *shlex.split(command), "--admin-tokens-file=tokens"]
        self.processes[0] = self.kill_at_end(Server(node.name, command, node.log, **self.options))
        self.until_healthy()
        with socket.socket() as other_program:
            other_program.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            other_program.bind(("127.0.0.1", 0))
            self.write("config", "lookup_tcp_address =\n")
            self.until_equal(lambda: len(self.start_failures(0)), 1)
            self.write("config", f'lookup_tcp_address = "127.0.0.1:{other_program.getsockname()[1]}"\n')
            self.until_equal(lambda: self.start_failures(0), [])
            other_program.listen()
            self.until_equal(lambda: ["--lookup-tcp-address" in text for text in self.start_failures(0)], [True])

    def test_a_failure_that_passes_without_a_change_of_the_files_ends(self):
        self.start_alone(ACCOUNTS)
        self.until_healthy()
        node = self.nodes[0].process
        limits = resource.prlimit(node.pid, resource.RLIMIT_NOFILE)
        resource.prlimit(node.pid, resource.RLIMIT_NOFILE, (0, limits[1]))
        os.utime(self.folder / "tokens")
        until(lambda: "this node could not start again" in node.text(), "the node has no file descriptor")
        resource.prlimit(node.pid, resource.RLIMIT_NOFILE, limits)
        until(lambda: "this node could start again" in node.text(), "the node tries again")


class Differences(SetUp):
    def assert_backup_names_its_keys(self):
        """A backup has the files of only those nodes that it needs."""
        path = self.rows("backup --to backups --encryption-key-file both-keys")[0]["path"]
        nodes = self.rows("status")[0]["nodes"]
        keys = sorted({node["encryption_key"] for node in nodes if (self.folder / path / str(node["id"])).exists()})
        self.assertTrue(keys)
        self.assertEqual(json.loads(self.nsquorum("backups backups --json").stdout)["keys"], keys)
        self.assertIn(",".join(keys), self.nsquorum("backups backups").stdout)

    def test_nodes_with_other_keys_or_tokens_are_named_and_a_backup_says_which_keys_it_needs(self):
        self.write("stale", self.read("tokens"))
        self.account("shop", "--publish invoices")
        files = (("key", "tokens"), ("both-keys", "stale"), ("key", "tokens"))
        own = [
            f"--node-name queue{node} --encryption-key-file {key} --admin-tokens-file {tokens}"
            for node, (key, tokens) in enumerate(files)
        ]
        self.start_cluster("--require-accounts", own)
        # A node is healthy before its first report has reached the others.
        self.until_equal(lambda: ["encryption_key" in node for node in self.rows("status")[0]["nodes"]], [True] * 3)
        keys = collections.Counter(node["encryption_key"] for node in self.rows("status")[0]["nodes"])
        _usual_key, odd_key = (key for key, _ in keys.most_common())
        of_keys = rf"queue1\b.* encrypts with the key {odd_key}, which is missing at queue[02]\b.*queue[02]"
        of_tokens = r"queue1\b.* differs in --admin-tokens-file from queue[02]\b.*queue[02]"

        self.apply("[topics.invoices.channels.billing]")
        self.until_healthy()
        self.assert_backup_names_its_keys()

        self.until_equal(lambda: len(self.problems("nodes_differ")), 2)
        for text, pattern in zip(self.problems("nodes_differ"), (of_tokens, of_keys), strict=True):
            self.assertRegex(text, pattern)
        self.assertNotEqual(self.ask("status --strict", code=None).returncode, 0)

        self.write("key", self.read("key") + self.read("new-key"))
        self.write_tokens("stale")
        self.until_equal(lambda: self.problems("nodes_differ"), [])


class Doctor(NodesTest):
    def test_doctor_warns_of_a_network_that_lets_everybody_bypass_required_accounts(self):
        def levels():
            found = {row["check"]: row["level"] for row in self.rows("doctor", code=None)}
            return [found.get("admin_networks"), found.get("open_access")]

        for networks, status, level in (("0.0.0.0/0", 200, "warning"), ("all", 401, "ok")):
            with self.subTest(networks):
                self.start_alone(f"{ACCOUNTS} --admin-networks {networks}")
                self.assertEqual(self.request("POST /topic/create?topic=invoices").status, status)
                self.until_equal(levels, [level, level])
            self.stop(0)


class DoctorsCertificates(SetUp):
    def test_a_certificate_that_does_not_name_the_announced_address_is_a_warning(self):
        self.write_certificate()
        flags = f"--admin-tokens-file tokens {CERTIFICATE} --tls-required=true"
        for address, level in (("127.0.0.1", "ok"), ("127.0.0.3", "warning")):
            with self.subTest(address):
                ports = self.nodes[0].ports
                listening = f"--http-address=0.0.0.0:{ports.port('http')} --https-address=0.0.0.0:{ports.port('https')}"
                self.start(0, f"{flags} --broadcast-address={address} {listening}")
                asking = f"doctor --json --server https://{self.address(0, 'https')} --tls-ca cert.pem"

                def levels(asking=asking):
                    rows = map(json.loads, self.nsquorum(asking, code=None).stdout.splitlines())
                    return [row["level"] for row in rows if row["check"] == "address_answers"]

                self.until_equal(levels, [level])
                self.stop(0)

    def test_the_certificate_of_each_node_is_tried_at_its_own_port(self):
        self.write_certificate()
        ports = self.nodes[1].ports
        listening = f"--http-address=0.0.0.0:{ports.port('http')} --https-address=0.0.0.0:{ports.port('https')}"
        self.start_cluster(CERTIFICATE, ["", f"--broadcast-address=127.0.0.3 {listening}", ""])
        asking = f"doctor --json --server https://{self.address(0, 'https')} --tls-ca cert.pem"

        def unfit():
            rows = map(json.loads, self.nsquorum(asking, code=None).stdout.splitlines())
            return [row["value"].split(": ")[0] for row in rows if row["check"] == "certificate_fits"]

        self.until_equal(unfit, [f"https://127.0.0.3:{ports.port('https')}"])
