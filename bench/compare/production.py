"""Three nodes as the path to production sets them up. The settings of nodes and topics are read from that page."""

import contextlib
import json
import re
import secrets
import ssl
import threading
import urllib.request
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import tomllib

from cluster import Cluster, Failure
from systems import await_nsquorum, load_over_tls, output, spawn_nsquorum

PAGE = Path(__file__).resolve().parents[2] / "docs/operating/production.md"
# These name the page's machines and disks.
REPLACED_SETTINGS = {"data_path", "broadcast_address", "cluster_seeds"}
ACCOUNTS = {
    "ops": "--role operator",
    "backup": "--role backup",
    "prometheus": "--role viewer",
    "shop": "--publish t-*",
    "billing": "--consume t-*/c --read t-* --operate t-*/c",
}
SCRAPE_SECONDS = 15
# As nsquorum-backup.service has them.
RESTORE_POINTS = ["--follow", "--every=30s", "--keep=7"]


def file_of_page(name: str) -> str:
    found = re.search(rf"{re.escape(name)} <<END\n(.*?)^END$", PAGE.read_text("utf-8"), re.DOTALL | re.MULTILINE)
    if not found:
        raise Failure(f"{PAGE} writes no {name}")
    return found[1]


def node_settings(folder: Path) -> str:
    settings = tomllib.loads(file_of_page("nsquorum.toml").replace("/etc/nsquorum", str(folder)))
    return "".join(f"{key} = {json.dumps(value)}\n" for key, value in settings.items() if key not in REPLACED_SETTINGS)


def topic_settings(topics: int) -> str:
    """The page's topic under the load generator's names, and without fair turns."""
    lines = file_of_page("topics.toml").replace("channels.billing", "channels.c").splitlines(keepends=True)
    text = "".join(line for line in lines if not line.startswith("fair = "))
    return "\n".join(text.replace("topics.invoices", f"topics.t-{number}") for number in range(topics))


def write_private(path: Path, text: str) -> None:
    path.touch(0o600)
    path.write_text(text)


def make_keys(folder: Path) -> None:
    for name in ("secret", "keys"):
        write_private(folder / name, secrets.token_hex(32))
    for name in ("ca", "node"):
        curve = ["-algorithm", "EC", "-pkeyopt", "ec_paramgen_curve:P-256"]
        output("openssl", "genpkey", "-quiet", *curve, "-out", f"{folder}/{name}.key")
    authority = ["-key", f"{folder}/ca.key", "-out", f"{folder}/ca.pem", "-subj", "/CN=nsquorum-authority"]
    output("openssl", "req", "-x509", *authority, "-addext", "keyUsage=critical,keyCertSign")
    node = ["-key", f"{folder}/node.key", "-out", f"{folder}/node.pem", "-subj", "/CN=nsquorum"]
    node += ["-CA", f"{folder}/ca.pem", "-CAkey", f"{folder}/ca.key", "-days", "730"]
    node += ["-addext", "basicConstraints=CA:FALSE", "-addext", "subjectAltName=IP:127.0.0.1"]
    output("openssl", "req", "-x509", *node)


def make_accounts(folder: Path, program: str) -> dict[str, str]:
    """Returns the tokens, by account."""
    tokens = {}
    lines = ""
    for name, rights in ACCOUNTS.items():
        made = json.loads(output(program, "token", "new", "--json", name, *rights.split()))
        write_private(folder / f"{name}.token", made["token"])
        tokens[name] = made["token"]
        lines += made["line"] + "\n"
    write_private(folder / "tokens", lines)
    return tokens


@contextlib.contextmanager
def scraping(addresses: list[str], authority: Path, token: str) -> Iterator[None]:
    """Stands in for Prometheus."""
    https = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=authority))
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}), https)
    direct.addheaders = [("Authorization", f"Bearer {token}")]
    stopping = threading.Event()

    def scrape() -> None:
        while not stopping.wait(SCRAPE_SECONDS):
            for address in addresses:
                with direct.open(f"https://{address}/metrics", timeout=60) as answer:
                    answer.read()

    with ThreadPoolExecutor(1) as pool:
        scrapes = pool.submit(scrape)
        try:
            yield
        finally:
            stopping.set()
        scrapes.result()


@contextlib.contextmanager
def production(cluster: Cluster, program: str, topics: int) -> Iterator[None]:
    """The process that makes restore points counts as a server."""
    folder = cluster.folder
    make_keys(folder)
    tokens = make_accounts(folder, program)
    (folder / "nsquorum.toml").write_text(node_settings(folder))
    (folder / "topics.toml").write_text(topic_settings(topics))
    spawn_nsquorum(cluster, program, flags=[f"--config={folder}/nsquorum.toml"])
    await_nsquorum(cluster, "ready")
    addresses = cluster.values_of("--https-address")
    server = [f"--server=https://{addresses[0]}", f"--tls-ca={folder}/ca.pem"]
    output(program, "apply", f"{folder}/topics.toml", *server, f"--token-file={folder}/ops.token")
    backup = [program, "backup", *RESTORE_POINTS, f"--to={folder}/backups", f"--encryption-key-file={folder}/keys"]
    backup_pid = cluster.spawn("backup", [*backup, *server, f"--token-file={folder}/backup.token"])
    load_over_tls(cluster, folder / "ca.pem")
    cluster.flags += [f"-pid={backup_pid}", "-topics-exist", "-ordered", f"-token={tokens['ops']}"]
    cluster.flags += [f"-publisher-token={tokens['shop']}", f"-consumer-token={tokens['billing']}"]
    with scraping(addresses, folder / "ca.pem", tokens["prometheus"]):
        yield
