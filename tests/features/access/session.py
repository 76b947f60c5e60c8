"""Sends one caller's questions to one node, from the caller's address and with its credentials."""

import http.client
import json
import socket
import ssl

from harness import nsq_tcp
from harness.processes import PATIENCE_S

import wording

PRODUCER = {"broadcast_address": "127.0.0.1", "tcp_port": 1, "http_port": 1, "version": "1.3.0", "hostname": "x"}


class TcpClient(nsq_tcp.Client):
    """The harness's client on a socket that is already connected."""

    def __init__(self, connected, magic):
        self.socket = connected
        self.buffer = b""
        self.send(magic)

    def lookup_answer(self):
        return self.exactly(int.from_bytes(self.exactly(4), "big")).decode()


def given_names(question):
    names = {"topic": question.topic, "channel": question.channel}
    return {field: name for field, name in names.items() if name}


def http_request(question):
    """The method, the path with its query, and the body."""
    *_, method, target = question.route.split()
    if method == "action":
        return "POST", "/api/v1/actions", json.dumps(json.loads(question.body) | given_names(question)).encode()
    for field, name in given_names(question).items():
        target += f"{'&' if '?' in target else '?'}{field}={name}"
    return method, target, question.body


class Session:
    def __init__(self, site, caller):
        self.site = site
        self.caller = caller
        self.connections = {}
        self.cookie = None
        self.tls = None
        if caller.certificate:
            self.tls = ssl.create_default_context(cafile=site.credentials / "node.pem")
            certificate = site.credentials / caller.certificate
            self.tls.load_cert_chain(f"{certificate}.pem", f"{certificate}.key")
        if caller.signs_in_with:
            self.sign_in(caller.signs_in_with)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for connection in self.connections.values():
            connection.close()

    def sign_in(self, token):
        """Without the caller's headers: the session may have begun on another page."""
        connection = http.client.HTTPConnection("127.0.0.1", self.site.ports["http"], timeout=PATIENCE_S)
        connection.request("POST", "/api/v1/sign-in", json.dumps({"token": token}))
        self.cookie = connection.getresponse().headers["Set-Cookie"].partition(";")[0]
        connection.close()

    def connect(self, kind):
        connected = socket.create_connection(("127.0.0.1", self.site.ports[kind]), PATIENCE_S, (self.caller.address, 0))
        connected.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return self.encrypted(connected) if kind == "https" else connected

    def encrypted(self, connected):
        return self.tls.wrap_socket(connected, server_hostname="127.0.0.1")

    def http(self, method, target, body=b"", kind=None):
        """Returns the status and the body. Head and body go in one write, so a refusal leaves the connection usable."""
        kind = kind or ("https" if self.tls else "http")
        host = f"{self.caller.host}:{self.site.ports[kind]}"
        lines = [f"{method} {target} HTTP/1.1", f"Host: {host}", f"Content-Length: {len(body)}"]
        lines += [line.format(host=host) for line in self.caller.headers]
        if self.caller.secret:
            lines.append(f"Authorization: Bearer {self.caller.secret}")
        if self.cookie:
            lines.append(f"Cookie: {self.cookie}")
        if kind not in self.connections:
            self.connections[kind] = self.connect(kind)
        self.connections[kind].sendall("\r\n".join([*lines, "", ""]).encode() + body)
        with http.client.HTTPResponse(self.connections[kind]) as response:
            response.begin()
            text = response.read().decode(errors="replace")
        if response.will_close:
            self.connections.pop(kind).close()
        return response.status, text

    def tcp(self, question):
        """A caller with a secret sends AUTH first, and the command only if that succeeds."""
        _, verb, *delay = question.route.split()
        with TcpClient(self.connect("tcp"), b"  V2") as client:
            if self.tls:
                client.identify(tls_v1=True, feature_negotiation=True)
                client.socket = self.encrypted(client.socket)
                client.frame()
            if self.caller.secret or verb == "AUTH":
                client.command(b"AUTH", (self.caller.secret or "unknown").encode())
                kind, data = client.frame()
                if kind == nsq_tcp.ERROR or verb == "AUTH":
                    return data.decode()
            client.command(" ".join([verb, *given_names(question).values(), *delay]).encode(), question.body or None)
            return client.frame()[1].decode()

    def register(self):
        with TcpClient(self.connect("lookup-tcp"), b"  V1") as client:
            client.command(b"IDENTIFY", json.dumps(PRODUCER).encode())
            answer = client.lookup_answer()
            if answer.startswith("E_"):
                return answer
            client.command(b"REGISTER ours c")
            return client.lookup_answer()

    def ask(self, question):
        """Returns the answer in the words of the table."""
        port = question.route.split()[0]
        if port.startswith("lookup") and "lookup-http" not in self.site.ports:
            return "no such port"
        if port == "tcp":
            return wording.of_tcp(question, self.tcp(question))
        if port == "lookup-tcp":
            return wording.of_tcp(question, self.register())
        status, body = self.http(*http_request(question), kind="lookup-http" if port == "lookup" else None)
        return wording.of_http(question, status, body)
