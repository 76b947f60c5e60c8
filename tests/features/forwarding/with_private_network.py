"""Runs a program in a network of its own, where the default ports are free: with_private_network.py PROGRAM...

Without a program it only tells by its exit code whether the kernel allows that.
"""

import os
import sys

from harness import network

network.enter_private()
if not network.is_private():
    sys.exit("no network namespace can be made")
if program := sys.argv[1:]:
    os.execv(program[0], program)
