"""Restore points while the command, the place or the clock fails."""

import itertools
import json
import threading
from datetime import datetime, timezone

from fixture import BINARY, ENVIRONMENT
from harness.processes import PATIENCE_S, Server
from harness.waiting import until
from werkzeug.wrappers import Response

from vault import DAMAGED, WARNED, Follower, VaultTest, backup_of


class Points(VaultTest):
    def setUp(self):
        super().setUp()
        self.start_alone("")
        self.publish()

    def kill_at_write(self, number):
        """Returns the path of the write that is lost: the one with this number, or at the latest the point's last."""
        writes = []

        def kill(request):
            if request.method == "PUT":
                writes.append(request.path)
                if len(writes) == number or "/points/" in request.path:
                    follower.process.kill()
                    return Response(status=503)

        self.intercept = kill
        follower = Follower(self, self.s3)
        self.assertEqual(follower.process.wait(PATIENCE_S), -9, follower.errors.read_text())
        self.intercept = lambda _: None
        return writes[-1]

    def test_a_kill_at_each_write_leaves_the_point_before_and_the_folder_is_resumed(self):
        point = self.one_point(self.s3)
        for number in itertools.count(1):
            self.publish()
            lost = self.kill_at_write(number)
            self.assertIn(point["time"], self.nsquorum(f"verify {self.s3}").stderr)
            point = self.one_point(self.s3)
            if "/points/" in lost:
                break
        self.assertGreater(number, 2)
        self.assertEqual(self.backups(self.s3), [backup_of(point)])
        self.assert_restores_all(self.s3)

    def test_two_commands_share_a_place(self):
        places = ("backups", self.s3)
        for place in places:
            self.ask(f"backup --to {place}")
        followers = [Follower(self, place) for place in places * 2]
        points = [follower.point() for follower in followers]
        self.publish()
        now = datetime.now(timezone.utc)
        points += [follower.next_point(now) for follower in followers]
        for follower in followers:
            follower.stop()
        for point in points:
            self.nsquorum(f"verify {point['path']}")
        for place in places:
            self.assert_restores_all(place)

    def test_a_bucket_that_hangs_and_then_refuses_holds_up_no_publish(self):
        follower = Follower(self, self.s3)
        first = follower.point()
        hangs, goes_on = self.stall_uploads()
        self.publish()
        follower.until(hangs.is_set, "an upload hangs")
        self.publish(100, 10_000)
        self.intercept = lambda _: Response(status=403)
        goes_on.set()
        follower.until_said("no restore point")
        self.publish()
        self.assertEqual(self.status()["last_restore_point"], follower.points()[-1]["time"])
        self.ask(f"backup --follow --to {self.s3}", code=1)
        self.intercept = lambda _: None
        self.assertEqual(backup_of(follower.next_point()), backup_of(first))
        follower.stop()
        self.assert_restores_all(self.s3)

    def test_a_missing_or_changed_part_is_refused_and_an_earlier_point_restores(self):
        follower = Follower(self, "backups")
        first, early = follower.point(), list(self.published)
        for _ in range(2):
            self.publish(40, 10_000)
            last = follower.next_point()
        follower.stop()
        [node] = json.loads(self.read(last["path"]))["nodes"]
        log = max(node["files"], key=lambda file: len(file.get("parts", [])))
        self.assertGreater(len(log["parts"]), 1)
        self.assert_restores_all("backups")
        for part in log["parts"]:
            path = self.folder / backup_of(last) / part["folder"] / str(node["node"]) / log["name"]
            good = path.read_bytes()
            for bad in (good[:-1], good + b"\0", bytes([good[0] ^ 1]) + good[1:], None):
                path.write_bytes(bad) if bad else path.unlink()
                self.nsquorum("verify backups", code=DAMAGED)
                self.assertIn(part["folder"], self.nsquorum("restore --from backups --data-path no", code=1).stderr)
            path.write_bytes(good)
        path.unlink()
        self.restore(f"backups --until {first['time']}")
        self.assertEqual(self.bodies(), early)

    def test_after_a_clock_is_set_back_the_last_point_is_still_the_newest(self):
        path, future = self.folder / self.one_point("backups")["path"], "2200-01-01T00:00:00.000000000Z"
        path.write_text(json.dumps(json.loads(path.read_text()) | {"frozen_at": future}))
        path.rename(path.with_name(f"{future.replace(':', '_')}.json"))
        self.publish(1)
        follower = Follower(self, "backups")
        follower.point()
        follower.until_said("a clock was set back")
        follower.stop()
        self.assert_restores_all("backups")
        self.restore(f"backups --until {future}", code=WARNED)
        self.assertEqual(self.bodies(), self.published[:-1])
        self.assertIn("dated in the future", self.nsquorum("verify backups --until 2100-01-01", code=WARNED).stderr)

    def test_a_restart_sends_a_damaged_file_again_and_an_export_beside_it_hides_nothing(self):
        self.ask("topic set orders keep=1h")
        table = next((self.folder / backup_of(self.one_point("backups"))).glob("*/db/*.sst"))
        table.write_bytes(bytes(table.stat().st_size))
        self.ask("export orders --to backups")
        self.nsquorum("verify backups", code=DAMAGED)
        self.one_point("backups")
        self.assert_restores_all("backups")

    def test_the_next_point_sends_a_vanished_file_again(self):
        followers = {place: Follower(self, place) for place in ("backups", self.s3)}
        first = {place: follower.point() for place, follower in followers.items()}
        next((self.folder / backup_of(first["backups"])).glob("*/db/*.sst")).unlink()
        next(file for file in self.bucket.objects.all() if file.key.endswith(".sst")).delete()
        now = datetime.now(timezone.utc)
        for follower in followers.values():
            follower.next_point(now)
            follower.stop()
        for place, follower in followers.items():
            self.assert_restores_all(place)
            self.assertIn("is missing", follower.errors.read_text())

    def test_the_copy_that_verify_makes_is_private_and_goes_with_a_signal(self):
        self.ask(f"backup --to {self.s3}")
        (scratch := self.folder / "scratch").mkdir()
        goes_on = threading.Event()
        self.addCleanup(goes_on.set)

        def copies():
            return [path for path in scratch.rglob("*") if path.is_file()]

        def stall_after_a_file(_):
            if copies():
                goes_on.wait()

        self.intercept = stall_after_a_file
        options = {"env": ENVIRONMENT | {"TMPDIR": str(scratch)}, "umask": 0o022}
        verify = self.kill_at_end(Server("`verify`", [BINARY, "verify", self.s3], self.folder / "log", **options))
        until(lambda: bool(copies()), "a file is copied")
        self.assertEqual([path for path in scratch.rglob("*") if path.stat().st_mode & 0o077], [])
        self.assertEqual(verify.stop(), 1, verify.text())
        self.assertEqual(list(scratch.iterdir()), [])

    def test_the_endpoint_for_s3_may_be_plain_http_and_beats_the_general_one(self):
        url = ENVIRONMENT["AWS_ENDPOINT_URL"]
        ENVIRONMENT.update(AWS_ENDPOINT_URL_S3=url, AWS_ENDPOINT_URL=url.replace("http:", "https:"))
        self.ask(f"backup --to {self.s3}")
        self.assert_restores_all(self.s3)

    def test_a_stop_removes_the_unfinished_backup(self):
        self.publish(4, 1_000_000)
        follower = Follower(self, "backups", "--rate 1MiB")
        follower.until(lambda: any(self.folder.glob("backups/*/*")), "a backup has begun")
        follower.stop()
        self.assertEqual([path for path in self.folder.glob("backups/*") if not (path / "backup.json").exists()], [])
