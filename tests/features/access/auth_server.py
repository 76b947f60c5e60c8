"""An auth server in a thread of the test. A client's identity is its secret."""

import contextlib
import json
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from urllib.parse import parse_qs, urlsplit

AUTHORIZATIONS = {
    "may-all": [{"topic": ".*", "channels": [".*"], "permissions": ["publish", "subscribe"]}],
    "may-publish": [{"topic": "^ours", "channels": [".*"], "permissions": ["publish"]}],
    "may-subscribe": [{"topic": "^ours", "channels": ["^c"], "permissions": ["subscribe"]}],
}
FAILING_SECRET = "server-fails"


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        (secret,) = parse_qs(urlsplit(self.path).query)["secret"]
        body = json.dumps({"ttl": 3600, "identity": secret, "authorizations": AUTHORIZATIONS.get(secret, [])})
        self.send_response(500 if secret == FAILING_SECRET else 200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body.encode())

    def log_message(self, *_):
        pass


@contextlib.contextmanager
def running_auth_server():
    """Yields the server's address."""
    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
        try:
            yield f"127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()
