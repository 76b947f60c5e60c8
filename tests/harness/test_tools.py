"""The versions of Python, Node, Go and Java that clients.sh accepts."""

import json
import os
import pathlib
import subprocess
import tempfile
import unittest

from harness.repository import ROOT

# Prints the packages of a lock file that exclude a version of Node. The library for ranges is npm's own.
EXCLUDING = """
const [npm, version, file] = process.argv.slice(1);
const semver = require("module").createRequire(fs.realpathSync(npm))("semver");
for (const [name, { engines }] of Object.entries(require(file).packages)) {
  if (!semver.satisfies(version, engines?.node ?? "*")) console.log(name, "needs Node", engines.node);
}
"""


def shell(script, *arguments, **variables):
    command = ["bash", "-euc", f". tests/harness/clients.sh; {script}", "bash", *arguments]
    return subprocess.run(command, cwd=ROOT, env=os.environ | variables, capture_output=True, text=True)


class Tools(unittest.TestCase):
    def setUp(self):
        scratch = tempfile.TemporaryDirectory()
        self.addCleanup(scratch.cleanup)
        self.folder = pathlib.Path(scratch.name)

    def missing_tools(self, **versions):
        for program, version in versions.items():
            (self.folder / program).write_text(f"#!/bin/sh\n[ $1 = -c ] || echo '{version}'\n")
            (self.folder / program).chmod(0o755)
        return shell("missing_tools python node go java", PATH=f"{self.folder}:{os.environ['PATH']}")

    def test_the_tools_of_debian_12_are_accepted(self):
        javac = "Picked up JAVA_TOOL_OPTIONS: -Xmx2g\njavac 17.0.15"
        go = "go version go1.19.8 linux/amd64"
        done = self.missing_tools(python3="Python 3.11.2", node="v18.19.0", go=go, javac=javac)
        self.assertEqual((done.returncode, done.stderr), (0, ""))

    def test_all_tools_that_are_too_old_are_named_at_once(self):
        go = "go version go1.9.7 linux/amd64"
        done = self.missing_tools(python3="Python 3.9.2", node="v16.20.2", go=go, javac="javac 1.8.0_402")
        self.assertEqual(done.returncode, 2)
        self.assertRegex(done.stderr, "python3 .* 3.9.2.*\n.*node .* 16.20.2.*\n.*go .* 1.9.7.*\n.*javac .* 1.8.0")

    def test_every_lock_file_admits_the_oldest_node(self):
        files = [file for file in ROOT.rglob("package-lock.json") if "node_modules" not in file.parts]
        self.assertTrue(files)
        # `npm exec` names the real npm, also where a version manager has put a wrapper on PATH.
        npm = shell("npm exec --offline --call 'echo $npm_execpath'").stdout.strip()
        for file in files:
            done = shell('node -e "$1" "$2" "$oldest_node" "$3"', EXCLUDING, npm, file)
            self.assertEqual((done.returncode, done.stdout), (0, ""), f"{file}\n{done.stderr}")

    def test_a_package_that_excludes_this_node_is_not_installed(self):
        package = {"name": "future", "engines": {"node": ">=999"}}
        (self.folder / "package.json").write_text(json.dumps(package))
        (self.folder / "package-lock.json").write_text(json.dumps({"lockfileVersion": 3, "packages": {"": package}}))
        done = shell('node_client "$1"', self.folder, XDG_CACHE_HOME=str(self.folder))
        self.assertNotEqual(done.returncode, 0)
        self.assertIn("EBADENGINE", done.stderr)
