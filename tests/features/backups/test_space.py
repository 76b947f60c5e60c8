"""What backups take: in their place, which `--keep` bounds, and on a node's disk."""

import os
import shlex
import subprocess
from datetime import datetime, timezone

from fixture import BINARY
from harness.http_client import call
from harness.processes import Server
from harness.waiting import until

from vault import DAMAGED, Follower, VaultTest, backup_of


class Space(VaultTest):
    def test_points_move_to_a_new_backup_and_keep_deletes_the_old_one(self):
        self.start_alone("")
        self.publish()
        flags = "--every 10s --full-every 10s --keep 1"
        followers = {place: Follower(self, place, flags) for place in ("backups", self.s3)}
        old = {place: backup_of(follower.point()) for place, follower in followers.items()}
        self.publish()
        now = datetime.now(timezone.utc)
        for place, follower in followers.items():
            follower.next_point(now)
            follower.until_said(f"deleted {old[place]}")
            follower.stop()
        self.assertFalse((self.folder / old["backups"]).exists())
        self.assertEqual(list(self.bucket.objects.filter(Prefix=old[self.s3].split("/", 3)[3])), [])
        for place in followers:
            self.assert_restores_all(place)

    def test_keep_reads_a_bucket_back_and_deletes_nothing_after_damage(self):
        def damage(request):
            if request.method == "PUT" and request.path.endswith("/backup.json"):
                self.intercept = lambda _: None
                files = self.bucket.objects.filter(Prefix=os.path.dirname(request.path).split("/", 2)[2])
                table = next(file for file in files if file.key.endswith(".sst"))
                table.put(Body=bytes(table.size))

        self.start_alone("")
        self.publish()
        good = self.rows(f"backup --to {self.s3}")[0]["path"]
        self.intercept = damage
        self.ask(f"backup --to {self.s3} --keep 1", code=DAMAGED)
        self.assertEqual([row["state"] for row in self.listed(self.s3)], ["cut", "incomplete"])
        self.nsquorum(f"verify {good}")
        mended = self.rows(f"backup --to {self.s3} --keep 1")[0]["path"]
        self.assertEqual(self.backups(self.s3), [mended])
        self.assert_restores_all(self.s3)

    def test_a_node_gives_a_stalled_backup_up_before_it_refuses_publishes(self):
        def fill(topic):
            """More than half of the space for publishes. A burst counts several times until it is flushed."""
            body = os.urandom(1 << 20)
            for _ in range(160):
                self.until_equal(lambda: call(self.address(0), "POST", f"/pub?topic={topic}", body), (200, b"OK"))

        def free_mib():
            disk = os.statvfs(f"/proc/{self.processes[0].pid}/cwd/disk")
            return disk.f_bavail * disk.f_frsize >> 20

        (self.folder / "disk").mkdir()
        mount = 'mount -t tmpfs -o size=400m tmpfs disk && exec "$@"'
        private = ["unshare", "--map-root-user", "--mount", "sh", "-c", mount, "sh"]
        if subprocess.run([*private, "true"], cwd=self.folder).returncode:
            print("\nNOT RUN: a stalled backup on a small disk: needs kernel feature mount-namespaces")
            self.skipTest("no private tmpfs")
        node = self.nodes[0]
        node.data = self.folder / "disk" / "data"
        command = [*private, BINARY, *shlex.split(self.serve_command(0)), "--memory-budget=32MiB"]
        self.processes[0] = self.kill_at_end(Server(node.name, command, node.log, **self.options))
        self.until_healthy()
        empty = free_mib()
        fill("old")
        hangs, _ = self.stall_uploads()
        follower = Follower(self, self.s3)
        follower.until(hangs.is_set, "an upload hangs")
        follower.process.may_exit = True  # The node is about to give up the command's first backup.
        self.ask("topic delete old --yes")

        def is_free_again():
            self.publish(1)
            return free_mib() > empty - 32 or (empty, free_mib(), self.read("node0.log"))

        until(is_free_again, "the deleted topic's space is free")
        self.assertIn("a backup is given up: publishes need the space", self.read("node0.log"))
        fill("new")
