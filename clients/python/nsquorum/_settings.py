"""Where the nodes are, and how the client proves who it is."""

import ipaddress
import os
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import urlsplit

from ._addresses import Addresses
from ._tls import File, Tls
from ._token import Token

SERVERS_OF_UP = "127.0.0.1:4151,127.0.0.1:4251,127.0.0.1:4351"
DEFAULT_PORTS = {"https": 443, "http": 80, "": 4151}


@dataclass(frozen=True, eq=False)
class Node:
    host: str
    port: int
    authority: str
    tls: Tls | None
    token: Token
    addresses: Addresses


def find_nodes(
    servers: str | Sequence[str] | None,
    token: str | None,
    token_file: File | None,
    ca_file: File | None,
    cert_file: File | None,
    key_file: File | None,
) -> list[Node]:
    # The environment's credentials are meant only for the environment's servers.
    if servers is None:
        servers = split(os.environ.get("NSQUORUM_SERVER", "")) or SERVERS_OF_UP
        ca_file = ca_file or os.environ.get("NSQUORUM_TLS_CA")
        cert_file = cert_file or os.environ.get("NSQUORUM_TLS_CERT")
        key_file = key_file or os.environ.get("NSQUORUM_TLS_KEY")
        if token is None:
            token_file = token_file or os.environ.get("NSQUORUM_TOKEN_FILE")
    if isinstance(servers, str):
        servers = split(servers)
    if not servers:
        raise ValueError("servers must name at least one node")
    # Symbolic links stay unresolved, because Kubernetes renews a secret by changing one.
    shared_token = Token(token, Path(token_file).absolute() if token_file else None)
    tls = None
    if ca_file or cert_file or any(server.strip().lower().startswith("https:") for server in servers):
        tls = Tls(ca_file, cert_file, key_file)
    return [parse_node(server.strip(), tls, shared_token) for server in servers]


def split(servers: str) -> list[str]:
    return [server for server in servers.split(",") if server.strip()]


def is_loopback(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"


def parse_node(server: str, tls: Tls | None, token: Token) -> Node:
    if "@" in server:
        raise ValueError("a server's address takes no user or password: give a token")
    url = urlsplit(server if "://" in server else f"//{server}")
    if url.scheme not in DEFAULT_PORTS or not url.hostname or url.path.strip("/") or url.query:
        raise ValueError(f"a server is https://HOST[:PORT], http://HOST[:PORT] or HOST[:PORT], not {server!r}")
    if tls and not url.scheme:
        raise ValueError(f"with TLS settings, write https://{server} or http://{server}")
    if token.text and not url.scheme and not is_loopback(url.hostname):
        authority = url.netloc if url.port else f"{url.netloc}:{DEFAULT_PORTS['']}"
        raise ValueError(
            f"the token would go to {authority} without TLS: write https:// and the node's HTTPS port, "
            f"or http://{authority} to accept clear text"
        )
    return Node(
        host=url.hostname,
        port=url.port or DEFAULT_PORTS[url.scheme],
        authority=url.netloc,
        tls=tls if url.scheme == "https" else None,
        token=token,
        addresses=Addresses(url.hostname),
    )
