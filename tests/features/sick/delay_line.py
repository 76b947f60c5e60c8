"""Gives each packet of a TUN device back to the kernel after a delay: delay_line.py DEVICE SECONDS."""

import fcntl
import os
import select
import struct
import sys
import time
from collections import deque

TUNSETIFF = 0x400454CA
IFF_TUN = 0x0001
IFF_NO_PI = 0x1000


def relay(device, delay_s):
    tunnel = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(tunnel, TUNSETIFF, struct.pack("16sH22x", device.encode(), IFF_TUN | IFF_NO_PI))
    print("attached", flush=True)
    waiting = deque()
    while True:
        timeout = None
        if waiting:
            due, packet = waiting[0]
            timeout = due - time.monotonic()
            if timeout <= 0:
                os.write(tunnel, packet)
                waiting.popleft()
                continue
        readable, _, _ = select.select([tunnel], [], [], timeout)
        if readable:
            waiting.append((time.monotonic() + delay_s, os.read(tunnel, 65536)))


if __name__ == "__main__":
    relay(sys.argv[1], float(sys.argv[2]))
