"""The progress of a build, with a stand-in for cargo."""

import subprocess
import unittest
from pathlib import Path

# Of 400 crates, the first FRESH are built already.
SCRIPT = r"""
. ./progress.sh
cargo() {
    [ "$1" = build ] || { printf 'c%d v1.0.0\n' {1..400} && echo 'c1 v1.0.0 (*)' && return; }
    for n in {1..400}; do
        [ $n -le $FRESH ] && fresh=true || fresh=false
        printf '{"reason":"compiler-artifact","package_id":"registry#c%d@1.0.0","fresh":%s}\n' $n $fresh
    done
    return $STATUS
}
with_progress crates 700 0 counting_crates
"""


def build(fresh=0, status=0):
    script = f"FRESH={fresh} STATUS={status}\n{SCRIPT}"
    done = subprocess.run(["bash", "-ec", script], cwd=Path(__file__).parent, capture_output=True, text=True)
    return done.returncode, done.stderr.splitlines()


class Progress(unittest.TestCase):
    def test_a_log_has_a_line_for_each_tenth_of_what_is_left(self):
        code, lines = build(fresh=200)
        self.assertEqual(code, 0)
        self.assertEqual([line.split()[1] for line in lines], [*map(str, range(0, 100, 10)), "built,"])

    def test_nothing_to_do_is_silent(self):
        self.assertEqual(build(fresh=400), (0, []))

    def test_a_failed_build_is_not_called_built(self):
        code, lines = build(status=101)
        self.assertEqual(code, 101)
        self.assertNotIn("crates: built", lines[-1])
