"""A private network for a test that needs fixed ports, such as the default ones."""

import fcntl
import os
import shutil
import socket
import struct
import subprocess
import sys

from harness.checks import Failed
from harness.ports import check_unused

MARK = "HARNESS_PRIVATE_NETWORK"
SIOCSIFFLAGS, IFF_UP, IFF_RUNNING = 0x8914, 0x1, 0x40


def is_private() -> bool:
    # The mark outlives `exec` but holds the process id, so an inherited mark does not count.
    return os.environ.get(MARK) == str(os.getpid())


def enter_private() -> None:
    """Starts this program again in a new network namespace. Returns in that namespace, or if none can be made."""
    if is_private():
        with socket.socket() as control:
            fcntl.ioctl(control, SIOCSIFFLAGS, struct.pack("16sH22x", b"lo", IFF_UP | IFF_RUNNING))
        return
    for flags in ("-n", "-rn") if shutil.which("unshare") else ():
        if subprocess.run(["unshare", flags, "true"], capture_output=True).returncode == 0:
            os.execvpe("unshare", ["unshare", flags, *sys.orig_argv], {**os.environ, MARK: str(os.getpid())})


def require_free(ports: range) -> None:
    """Keeps a run on a shared network from talking to another program's server."""
    for port in ports:
        try:
            check_unused("127.0.0.1", port)
        except OSError as error:
            raise Failed(f"ports {ports[0]} to {ports[-1]} must be free, but {port} is not: {error}") from error
