"""The tokens file and the certificates. An account's token is its name."""

import hashlib
import ssl
import subprocess

TOKENS = {
    "admin": "operator",
    "operator": "operator",
    "reader": "reader",
    "viewer": "viewer",
    "viewer-plus": "viewer publish=ours* operate=ours*",
    "no-rights": "team",
    "publish": "team publish=ours*",
    "consume": "team consume=ours*/c*",
    "consume-dead": "team consume=ours/c.dead",
    "read": "team read=ours*",
    "operate": "team operate=ours*",
    "operate-channel": "team operate=ours*/c*",
    "create": "team create=ours*",
    "first-use": "team publish=ours* consume=ours*/c* create=ours*",
    "stars": "team publish=* consume=*/* read=* operate=* create=*",
}
CERTIFIED = {
    "cert-operator": "operator",
    "cert-team": "team publish=ours* consume=ours*/c* read=ours* operate=ours*",
}


def write_certificate(folder, name):
    request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -addext basicConstraints=CA:FALSE"
    names = ["-subj", f"/CN={name}.example", "-addext", "subjectAltName=IP:127.0.0.1"]
    files = ["-out", folder / f"{name}.pem", "-keyout", folder / f"{name}.key"]
    subprocess.run(["openssl", *request.split(), *names, *files], check=True, capture_output=True)


def account_line(name, account, secret):
    role, _, rights = account.partition(" ")
    return f"{name} {role} {hashlib.sha256(secret).hexdigest()} {rights}\n"


def write_credentials(folder):
    for name in ["node", "cert", *CERTIFIED]:
        write_certificate(folder, name)
    lines = [account_line(name, account, name.encode()) for name, account in TOKENS.items()]
    for name, account in CERTIFIED.items():
        certificate = ssl.PEM_cert_to_DER_cert((folder / f"{name}.pem").read_text())
        lines.append(account_line(name, account, certificate))
    (folder / "tokens").touch(0o600)
    (folder / "tokens").write_text("".join(lines))
