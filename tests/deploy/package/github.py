"""The part of GitHub's API that `gh` needs for a release, on a Unix socket: github.py SOCKET FOLDER

The repository is owner/queue. Its tags are the files in FOLDER/tags. The release is written to FOLDER/release.json, and
its files to FOLDER/assets.
"""

import json
import sys
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from socketserver import ThreadingUnixStreamServer
from urllib.parse import parse_qs, urlsplit

REPOSITORY = "/api/v3/repos/owner/queue"
FOLDER = Path(sys.argv[2])
RELEASE = FOLDER / "release.json"


class Handler(BaseHTTPRequestHandler):
    def answer(self, status, value):
        body = json.dumps(value).encode()
        self.send_response(status)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)

    def respond(self):
        url = urlsplit(self.path)
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        match [self.command, *url.path.removeprefix(f"{REPOSITORY}/").split("/")]:
            case ["GET", "git", "ref", "tags", tag] if (FOLDER / "tags" / tag).exists():
                self.answer(200, {"ref": f"refs/tags/{tag}"})
            case ["GET", "releases"]:
                self.answer(200, [json.loads(RELEASE.read_text())] if RELEASE.exists() else [])
            case ["POST", "releases"]:
                address = f"https://{self.headers['Host']}{REPOSITORY}/releases/1"
                self.store({"id": 1, "url": address, "upload_url": f"{address}/assets"} | json.loads(body))
            case ["PATCH", "releases", "1"]:
                self.store(json.loads(RELEASE.read_text()) | json.loads(body))
            case ["POST", "releases", "1", "assets"]:
                [name] = parse_qs(url.query)["name"]
                (FOLDER / "assets" / name).write_bytes(body)
                self.answer(201, {"name": name})
            case _:
                self.answer(404, {"message": "Not Found"})

    def store(self, release):
        RELEASE.write_text(json.dumps(release))
        self.answer(200, release)

    def address_string(self):
        return "gh"

    do_GET = do_HEAD = do_POST = do_PATCH = respond


ThreadingUnixStreamServer(sys.argv[1], Handler).serve_forever()
