"""POST /forward at the cluster, with requests that no forwarding node sends."""

import http.client
import json
import socket
import struct

from harness.http_client import call
from harness.ports import port_of
from harness.processes import PATIENCE_S

from fixture import SharedNodesTest

MAX_BODY_SIZE = 300_000
MESSAGES_MAX = 8192
HEADER = b"NSQf" + struct.pack("<QQQQ", 7, 0, 0, 0)


def crc32c(data):
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = (crc >> 1) ^ (0x82F63B78 if crc & 1 else 0)
    return crc ^ 0xFFFFFFFF


def message(number, body):
    """Without a delay and without keys. crates/api/src/forward.rs describes the format."""
    return struct.pack("<QQIIBBI", number, 0, 0, crc32c(body), 0, 0, len(body)) + body


GOOD = HEADER + message(1, b"good")


class Route(SharedNodesTest):
    CLUSTER_FLAGS = ["--max-msg-size=1000", f"--max-body-size={MAX_BODY_SIZE}"]

    def forward(self, body):
        status, answer = call(self.cluster.http, "POST", f"/forward?topic={self.topic}", body)
        return status, json.loads(answer)

    def begin_request(self, header, body):
        connection = socket.create_connection(("127.0.0.1", port_of(self.cluster.http)), PATIENCE_S)
        self.addCleanup(connection.close)
        head = f"POST /forward?topic={self.topic} HTTP/1.1\r\nHost: cluster\r\n{header}\r\n\r\n"
        connection.sendall(head.encode() + body)
        return connection

    def answer_on(self, connection):
        with http.client.HTTPResponse(connection) as answer:
            answer.begin()
            return answer.status, answer.read().decode()

    def assert_nothing_is_stored(self):
        """Also that the number of the good message is not taken for accepted."""
        status, answer = self.forward(HEADER + message(1, b"afterwards"))
        self.assertEqual((status, answer["accepted"]), (200, 1))
        self.assertEqual(self.cluster.bodies(self.topic), ["afterwards"])

    def test_a_bad_request_is_refused_whole_with_its_cause(self):
        second = message(2, b"second")
        too_many = b"".join(message(number, b"x") for number in range(1, MESSAGES_MAX + 2))
        for name, body, cause in [
            ("no body", b"", "not a request of a forwarding node"),
            ("a plain message", b"an invoice that belongs at /pub", "producers publish at /pub"),
            ("half a header", HEADER[:10], "not a request of a forwarding node"),
            ("half a message's header", GOOD + second[:10], "message 2 is cut short"),
            ("half a body", GOOD + second[:-3], "message 2 is cut short"),
            ("a length of 4 GiB", GOOD + second[:26] + b"\xff" * 4, "message 2 is cut short"),
            ("a changed body", GOOD + second[:-1] + b"!", "message 2 does not match its checksum"),
            ("an empty message", GOOD + message(2, b""), "message 2 is empty"),
            ("number 0", HEADER + message(0, b"x"), "message 1 has an invalid number"),
            ("a repeated number", GOOD + message(1, b"x"), "message 2 has an invalid number"),
            ("the highest number", GOOD + message(2**64 - 1, b"x"), "message 2 has an invalid number"),
            ("too many messages", HEADER + too_many, f"at most {MESSAGES_MAX} messages"),
        ]:
            with self.subTest(name):
                status, answer = self.forward(body)
                self.assertEqual(status, 400, answer)
                self.assertIn(cause, answer["detail"])
        self.assert_nothing_is_stored()

    def test_a_bad_topic_or_method_is_refused(self):
        for method, path, status, code in [
            ("POST", "/forward", 400, "MISSING_ARG_TOPIC"),
            ("POST", "/forward?topic=no%20name", 400, "INVALID_TOPIC"),
            ("PUT", f"/forward?topic={self.topic}", 405, "METHOD_NOT_ALLOWED"),
        ]:
            with self.subTest(path):
                found, answer = call(self.cluster.http, method, path, GOOD)
                self.assertEqual((found, json.loads(answer)["message"]), (status, code))
        self.assert_nothing_is_stored()

    def test_a_bad_request_creates_no_topic(self):
        self.assertEqual(call(self.cluster.http, "POST", "/forward?topic=never", GOOD[:-1])[0], 400)
        topics = [topic["topic"] for topic in self.cluster.rows("topic", "list")]
        self.assertIn(self.topic, topics)
        self.assertNotIn("never", topics)

    def test_an_oversized_request_is_refused_before_its_end(self):
        size = MAX_BODY_SIZE + 1
        chunk = b"%x\r\n" % size + GOOD.ljust(size, b"x") + b"\r\n"
        for header, beginning in [("Content-Length: 10000000000", GOOD), ("Transfer-Encoding: chunked", chunk)]:
            with self.subTest(header):
                status, answer = self.answer_on(self.begin_request(header, beginning))
                self.assertEqual(status, 413, answer)
                self.assertIn("--max-body-size", answer)
        self.assert_nothing_is_stored()

    def test_a_request_that_ends_before_its_length_stores_nothing(self):
        connection = self.begin_request(f"Content-Length: {len(GOOD) + 30}", GOOD)
        connection.shutdown(socket.SHUT_WR)
        status, answer = self.answer_on(connection)
        self.assertEqual(status, 400, answer)
        self.assert_nothing_is_stored()
