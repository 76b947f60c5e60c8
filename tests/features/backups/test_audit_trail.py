"""The audit trail of a restored cluster, whose ids have a long gap."""

from vault import VaultTest

# More than a node reads at once.
CHANGES = 70


class AcrossTheGap(VaultTest):
    def change(self, first):
        for number in range(first, first + CHANGES):
            self.ask(f"channel create orders c{number} --reason {number}")

    def test_every_record_is_listed_once_and_in_order(self):
        self.start_alone("--audit-topic audit")
        self.publish()
        self.change(0)
        self.ask("backup --to backups")
        self.kill(0)
        self.nsquorum("restore --from backups --data-path restored")
        self.start_alone("--audit-topic audit", "restored")
        self.change(CHANGES)
        reasons = [int(row["reason"]) for row in self.rows("audit --count 1000") if row.get("reason")]
        self.assertEqual(reasons, list(reversed(range(2 * CHANGES))))
