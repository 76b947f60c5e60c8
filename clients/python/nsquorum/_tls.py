"""The TLS settings of a client."""

import codecs
import os
import ssl
import tempfile
from contextlib import ExitStack
from pathlib import Path

File = str | os.PathLike[str]


class Tls:
    def __init__(self, ca_file: File | None, cert_file: File | None, key_file: File | None) -> None:
        self._ca_file = ca_file
        self._cert_file = cert_file
        self._key_file = key_file
        self._context = self._new_context()

    def context(self) -> ssl.SSLContext:
        # gevent replaces the class when it patches a process, and its sockets do not work with an earlier context.
        # A fork alone is no reason to read the files again: the child may have lost the right to.
        if not isinstance(self._context, ssl.SSLContext):
            self._context = self._new_context()
        return self._context

    def _new_context(self) -> ssl.SSLContext:
        with ExitStack() as copies:
            try:
                context = ssl.create_default_context(cafile=tidied(self._ca_file, copies))
            except OSError as error:
                raise ValueError(f"cannot read the authorities in {self._ca_file}: {error}") from error
            try:
                if cert_file := tidied(self._cert_file, copies):
                    context.load_cert_chain(cert_file, tidied(self._key_file, copies))
            except OSError as error:
                files = f"the certificate {self._cert_file} with the key {self._key_file}"
                raise ValueError(f"cannot read {files}: {error}") from error
        # The command takes an authority without keyUsage, which Python 3.13 would refuse.
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        return context


def tidied(file: File | None, copies: ExitStack) -> File | None:
    """The file, or a private copy without the byte order mark and indentation that the command ignores."""
    if not file:
        return None
    # A pipe gives its content only once.
    if not Path(file).is_file():
        return file
    lines = Path(file).read_bytes().splitlines()
    tidy_lines = [line.removeprefix(codecs.BOM_UTF8).strip() for line in lines]
    if all(line == tidy for line, tidy in zip(lines, tidy_lines, strict=True) if tidy.startswith(b"-----")):
        return file
    try:
        copy = Path(copies.enter_context(tempfile.TemporaryDirectory(prefix="nsquorum-")), "tidy.pem")
        copy.write_bytes(b"\n".join(tidy_lines) + b"\n")
    except OSError:
        # Some versions of OpenSSL can read the original.
        return file
    return copy
