"""The steps of `./dev package --pgo`, with stand-ins for the compiler and the load."""

import fcntl
import os
import subprocess
import tempfile
import unittest
from pathlib import Path

SCRIPT = Path(__file__).resolve().parent / "pgo.sh"
PRELUDE = f"""
set -euo pipefail
say() {{ :; }}
fail() {{ echo "$*" >&2; exit 1; }}
install_missing() {{ :; }}
prepare_rocksdb() {{ :; }}
rustc_says() {{ if [ "$1" = host ]; then echo machine; else echo 22.1.2; fi; }}
compile_dist() {{ echo "build $*"; }}
. "{SCRIPT}"
"""
STAND_INS = {
    "bin/rustc": "echo $PWD/lib",
    "bin/rustup": "exit 1",
    "bin/llvm-profdata": """
        case "$2" in
            --version) echo "LLVM version ${LLVM:-22.1.0}" ;;
            --output) cat "${@:4}" >"$3" ;;
            --covered) cat "$3" ;;
        esac""",
    "bench/compare/run": """
        echo "train"
        mkdir -p "$(dirname "$LLVM_PROFILE_FILE")"
        echo "${COVERED:-nsquorum_broker}" >"$LLVM_PROFILE_FILE"
        exit "${TRAINING_STATUS:-0}" """,
    "build/strip.sh": "echo strip",
}


class Steps(unittest.TestCase):
    def setUp(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.root = Path(folder.name).resolve()
        for name, text in STAND_INS.items():
            path = self.root / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(f"#!/usr/bin/env bash\n{text}\n")
            path.chmod(0o755)

    def build(self, **variables):
        variables |= {"PATH": f"{self.root}/bin:{os.environ['PATH']}", "CARGO_TARGET_DIR": "target"}
        command = ["bash", "-c", PRELUDE + "build_with_pgo"]
        return subprocess.run(command, cwd=self.root, env=variables, capture_output=True, text=True)

    def test_the_second_build_gets_the_profile_of_this_run_alone(self):
        old = self.root / "target/pgo/raw/old.profraw"
        old.parent.mkdir(parents=True)
        old.write_text("old\n")
        done = self.build()
        self.assertEqual(done.returncode, 0, done)
        first, load, second, _ = done.stdout.splitlines()
        profile = self.root / "target/pgo/nsquorum.profdata"
        self.assertIn("-Cprofile-generate", first)
        self.assertEqual(load, "train")
        self.assertIn(f"-Cprofile-use={profile}", second)
        self.assertEqual(profile.read_text(), "nsquorum_broker\n")

    def test_without_a_whole_profile_there_is_no_second_build(self):
        for variables in ({"TRAINING_STATUS": "1"}, {"COVERED": "print_version"}):
            with self.subTest(variables):
                done = self.build(**variables)
                self.assertNotEqual(done.returncode, 0)
                self.assertEqual(done.stdout.splitlines()[1:], ["train"])

    def test_what_would_spoil_the_profile_is_refused_before_the_first_build(self):
        for variables, cause in (({"LLVM": "14.0.6"}, "LLVM 22.1.2"), ({"RUSTFLAGS": ""}, "RUSTFLAGS")):
            with self.subTest(variables):
                done = self.build(**variables)
                self.assertEqual(done.returncode, 1)
                self.assertEqual(done.stdout, "")
                self.assertIn(cause, done.stderr)

    def test_a_second_run_leaves_the_files_of_the_first_alone(self):
        (self.root / "target").mkdir()
        with (self.root / "target/pgo.lock").open("w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            done = self.build()
        self.assertEqual(done.stdout, "")
        self.assertIn("Another build", done.stderr)


if __name__ == "__main__":
    unittest.main()
