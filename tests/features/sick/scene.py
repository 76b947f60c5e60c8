"""One run of a scene: its folder, its results and the end of its processes."""

import shutil
import signal
import sys
import tempfile
from pathlib import Path

from harness import processes

import network


class Scene:
    def __init__(self, title, binary, options, is_comparison=False):
        self.title = title
        self.binary = Path(binary).resolve()
        self.options = options
        self.is_comparison = is_comparison
        self.has_failed = False
        self.folder = Path(tempfile.mkdtemp(prefix="sick-"))
        self.data = self.folder / "data"

    def figure(self, text):
        print(f"figure: {self.title}: {text}")

    def expect(self, holds, otherwise):
        """Lets a failed scene go on, so that it prints all its figures."""
        if not holds:
            print(f"{self.title}: FAILED: {otherwise}")
            self.has_failed = True

    def play(self, script):
        """Moves the calling process into new namespaces for good. A failed scene keeps its logs."""
        print(f"{self.title}: logs are in {self.folder}")
        network.become_router()
        try:
            script(self)
        finally:
            for process in processes.started:
                process.stop(signal.SIGKILL)
            shutil.rmtree(self.data, ignore_errors=True)
        if self.has_failed:
            sys.exit(1)
        shutil.rmtree(self.folder)
