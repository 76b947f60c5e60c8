"""An HTTP proxy between forwarding nodes and their cluster, which loses or replaces what a test tells it to."""

import contextlib
import http.client
import http.server
import threading
import urllib.parse
from typing import NamedTuple

from harness.http_client import call


class Request(NamedTuple):
    path: str
    body: bytes


class Link(http.server.ThreadingHTTPServer):
    """Each topic has a rule: a function from a request to a status and a body, or to None for no answer.

    Without a rule, requests are delivered. `requests` keeps all that arrived, by topic. Reports have the topic None.
    """

    def __init__(self, cluster_address):
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.cluster_address = cluster_address
        self.rules = {}
        self.requests = {}
        threading.Thread(target=self.serve_forever, args=[0.05], daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()

    def deliver(self, request):
        try:
            return call(self.cluster_address, "POST", request.path, request.body)
        except (ConnectionError, http.client.HTTPException):
            return None

    def cut(self, topic):
        self.rules[topic] = lambda _: None

    def restore(self, topic):
        del self.rules[topic]

    def lose_answers(self, topic, is_lost):
        """Delivers each request, and drops the answer if `is_lost(request)`. Returns the list of dropped answers."""
        lost = []

        def rule(request):
            answer = self.deliver(request)
            if answer and answer[0] == 200 and is_lost(request):
                lost.append(answer[1])
                return None
            return answer

        self.rules[topic] = rule
        return lost


class Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        link = self.server
        [topic] = urllib.parse.parse_qs(urllib.parse.urlsplit(self.path).query).get("topic", [None])
        # Tests kill the node that sends.
        with contextlib.suppress(ConnectionError):
            request = Request(self.path, self.rfile.read(int(self.headers["Content-Length"])))
            link.requests.setdefault(topic, []).append(request)
            answer = link.rules.get(topic, link.deliver)(request)
            if answer:
                status, body = answer
                self.send_response(status)
                self.send_header("Content-Length", str(len(body)))
                self.end_headers()
                self.wfile.write(body)

    def log_message(self, *_):
        pass
