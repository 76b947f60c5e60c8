"""The nodes' flags, and who calls each node. Each configuration has one table in answers/."""

from dataclasses import dataclass, replace

from auth_server import FAILING_SECRET
from credentials import TOKENS


@dataclass(frozen=True)
class Caller:
    name: str
    # Sent as `Authorization: Bearer` and with AUTH.
    secret: str | None = None
    # The token with which the caller signs in, to show only the cookie afterwards.
    signs_in_with: str | None = None
    # A caller with a certificate uses TLS wherever the node offers it.
    certificate: str | None = None
    address: str = "127.0.0.1"
    # The host name in `Host`.
    host: str = "127.0.0.1"
    # Further header lines. `{host}` stands for the value of `Host`.
    headers: tuple[str, ...] = ()


@dataclass(frozen=True)
class Setup:
    # What the table puts before the callers' names.
    prefix: str
    # `{auth}` stands for the auth server's address.
    flags: str
    # Creates the topics and reads the audit trail.
    admin: Caller
    callers: list[Caller]
    program: str = "nsquorum serve"

    @property
    def has_trail(self):
        return "--audit-topic" in self.flags


def showing(*secrets):
    return [Caller(secret, secret=secret) for secret in secrets]


def holding(caller, *secrets):
    return [replace(caller, name=f"{caller.name}+{secret}", secret=secret) for secret in secrets]


ANONYMOUS = Caller("anonymous")
UNKNOWN = Caller("unknown", secret="unknown")
ADMIN = Caller("admin", secret="admin")
NAMED = Caller("named", address="127.0.0.2")
COOKIE = Caller("cookie", signs_in_with="operator")
CERT = Caller("cert", certificate="cert")
CERT_OPERATOR = Caller("cert-operator", certificate="cert-operator")
CERT_TEAM = Caller("cert-team", certificate="cert-team")
OWN_PAGE = Caller("own-page", headers=("Origin: http://{host}", "Sec-Fetch-Site: same-origin"))
FOREIGN_ORIGIN = Caller("foreign-origin", headers=("Origin: https://other.example",))
CROSS_SITE = Caller("cross-site", headers=("Sec-Fetch-Site: cross-site",))
FOREIGN_HOST = Caller("foreign-host", host="other.example")
# A page whose host name was pointed at the node.
REBOUND_PAGE = replace(OWN_PAGE, name="rebound-page", host="other.example")
# In --client-networks only, where a set-up writes that flag.
CLIENT = Caller("client", address="127.0.0.3")
# In neither flag, where a set-up writes both.
OUTSIDER = Caller("outsider", address="127.0.0.4")
PROXIED = Caller("proxied", headers=("X-Forwarded-For: 192.0.2.7",))
ACCOUNTS = showing(*(name for name in TOKENS if name != "admin"))

TRAIL = "--audit-topic=audit"
FILE = "--admin-tokens-file=tokens"
# The file has rights of clients, so a new node needs the choice written.
OPTIONAL_ACCOUNTS = f"{FILE} --require-accounts=false"
AUTH = "--auth-http-address={auth}"
NETWORKS = "--admin-networks=127.0.0.2 --client-networks=127.0.0.3"
TLS = "--tls-cert=node.pem --tls-key=node.key --tls-client-auth-policy=require --tls-required=tcp-https"

CONFIGURATIONS = {
    "open": [
        Setup("", TRAIL, ANONYMOUS, [ANONYMOUS, UNKNOWN, OWN_PAGE, FOREIGN_ORIGIN, FOREIGN_HOST, REBOUND_PAGE]),
        Setup("all:", "--admin-networks=all", ANONYMOUS, [ANONYMOUS, CROSS_SITE]),
        Setup("nsqd:", "", ANONYMOUS, [ANONYMOUS, CROSS_SITE, FOREIGN_HOST], program="nsqd"),
    ],
    "networks": [
        Setup(
            "",
            f"--admin-networks=127.0.0.2 {TRAIL}",
            NAMED,
            [ANONYMOUS, NAMED, FOREIGN_HOST, replace(FOREIGN_HOST, name="named-foreign-host", address=NAMED.address)],
        ),
        Setup("zero:", f"--admin-networks=0.0.0.0/0 {TRAIL}", ANONYMOUS, [ANONYMOUS]),
        Setup(
            "none:",
            f"--admin-networks=none {OPTIONAL_ACCOUNTS} {TRAIL}",
            ADMIN,
            [ANONYMOUS, UNKNOWN, *showing("operator")],
        ),
    ],
    "outsiders": [
        Setup(
            "",
            f"{NETWORKS} {OPTIONAL_ACCOUNTS} {TRAIL}",
            ADMIN,
            [
                NAMED,
                CLIENT,
                *holding(CLIENT, "consume"),
                OUTSIDER,
                *holding(OUTSIDER, "unknown", "viewer", "operator", "publish", "consume", "first-use"),
                replace(OUTSIDER, name="outsider-cookie", signs_in_with="operator"),
            ],
        ),
        Setup("no-file:", NETWORKS, NAMED, [OUTSIDER, *holding(OUTSIDER, "unknown")]),
        Setup("required:", f"{NETWORKS} {FILE} --require-accounts", ADMIN, [CLIENT, OUTSIDER]),
        Setup(
            "auth:",
            f"{NETWORKS} {AUTH} {FILE}",
            ADMIN,
            [*holding(CLIENT, "may-all"), *holding(OUTSIDER, "may-all", "operator")],
        ),
    ],
    # The TCP protocols have no headers, so there these callers are local.
    "proxies": [
        Setup(
            "",
            "",
            ANONYMOUS,
            [
                PROXIED,
                Caller("forwarded", headers=("Forwarded: for=127.0.0.1",)),
                Caller("real-ip", headers=("X-Real-IP: 127.0.0.1",)),
                Caller("via", headers=("Via: 1.1 proxy",)),
            ],
        ),
        Setup("file:", OPTIONAL_ACCOUNTS, ADMIN, holding(PROXIED, "viewer")),
        Setup("clients:", "--client-networks=all", ANONYMOUS, [PROXIED]),
        Setup("all:", "--admin-networks=all", ANONYMOUS, [PROXIED]),
        Setup(
            "written:",
            NETWORKS,
            NAMED,
            [replace(caller, headers=PROXIED.headers) for caller in (NAMED, CLIENT)],
        ),
        Setup("nsqd:", "", ANONYMOUS, [PROXIED], program="nsqd"),
    ],
    "tokens": [
        Setup(
            "",
            f"{OPTIONAL_ACCOUNTS} {TRAIL}",
            ADMIN,
            [
                ANONYMOUS,
                UNKNOWN,
                *showing("operator", "reader", "viewer", "viewer-plus", "no-rights", "publish", "read", "operate"),
                COOKIE,
                replace(CROSS_SITE, name="cookie-cross-site", signs_in_with="operator"),
                replace(REBOUND_PAGE, name="cookie-other-host", signs_in_with="operator"),
            ],
        ),
    ],
    "accounts": [
        Setup(
            "",
            f"{FILE} --require-accounts --admin-networks=local,127.0.0.2 {TRAIL}",
            ADMIN,
            [ANONYMOUS, UNKNOWN, NAMED, CROSS_SITE, COOKIE, *ACCOUNTS],
        ),
        Setup("all:", f"{FILE} --require-accounts --admin-networks=all", ADMIN, [ANONYMOUS]),
        Setup("zero:", f"{FILE} --require-accounts --admin-networks=0.0.0.0/0", ADMIN, [ANONYMOUS]),
    ],
    "auth-server": [
        Setup(
            "",
            f"{AUTH} {FILE} --admin-networks=local,127.0.0.2 {TRAIL}",
            ADMIN,
            [
                ANONYMOUS,
                NAMED,
                *showing("may-all", "may-publish", "may-subscribe", "may-nothing", FAILING_SECRET, "operator"),
            ],
        ),
        Setup("none:", f"{AUTH} {FILE} --admin-networks=none", ADMIN, showing("may-all")),
        Setup("all:", f"{AUTH} --admin-networks=all", *showing("may-all"), [ANONYMOUS]),
        Setup("zero:", f"{AUTH} --admin-networks=0.0.0.0/0", *showing("may-all"), [ANONYMOUS]),
        Setup("nsqd:", AUTH, *showing("may-all"), [ANONYMOUS, *showing("may-all")], program="nsqd"),
    ],
    "certificates": [
        Setup("", f"{TLS} --admin-networks=local,127.0.0.2 {TRAIL}", CERT, [ANONYMOUS, NAMED, CERT]),
        Setup("file:", f"{TLS} {OPTIONAL_ACCOUNTS} {TRAIL}", CERT, [CERT_TEAM, *showing("operator")]),
        Setup(
            "required:",
            f"{TLS} {FILE} --require-accounts {TRAIL}",
            CERT_OPERATOR,
            [
                CERT,
                CERT_OPERATOR,
                CERT_TEAM,
                replace(CERT_TEAM, name="cert-team+unknown", secret="unknown"),
                replace(CERT_OPERATOR, name="cert-operator+publish", secret="publish"),
                *showing("operator", "stars"),
            ],
        ),
    ],
}
