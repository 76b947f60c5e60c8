"""The chart's check of pinned settings. A copy of the chart gives it the running pods, which `lookup` would find."""

import re
import shutil
import tempfile
import unittest
from pathlib import Path

import yaml
from harness.repository import ROOT

from rendering import CHART, Failed, template

CHECK = '{{ include "nsquorum.checkPins" (dict "root" . "running" (.Files.Get "running.yaml" | fromYaml)) }}'
GUARDS = {
    "accounts": {"enabled": True},
    "tls": {"enabled": True, "required": True},
    "encryption": {"enabled": True},
    "eraseWithin": "7d",
    "env": {"NSQUORUM_MAX_MSG_SIZE": "4MiB"},
}
NAMES = ["require-accounts", "tls-required", "encryption-key-file", "erase-within", "max-msg-size"]
PINNED = GUARDS | {"pinSettings": True}


def node_pod(values):
    return template(values)["StatefulSet/nsquorum"]["spec"]["template"]


def dropped_pins(running, values):
    """What an upgrade from the values `running` is refused for."""
    with tempfile.TemporaryDirectory() as folder:
        chart = shutil.copytree(CHART, Path(folder, "nsquorum"))
        (chart / "running.yaml").write_text(yaml.safe_dump(node_pod(running)))
        (chart / "templates/check-pins.yaml").write_text(CHECK)
        try:
            template(values, chart=chart)
        except Failed as failure:
            if advice := re.search(r"--set 'unpin=\{(.*)\}'", str(failure)):
                return advice[1].split(",")
            raise
    return []


class Pins(unittest.TestCase):
    def test_the_values_add_only_their_variables(self):
        pod = node_pod({"pinSettings": True, "unpin": ["tls-required", "erase-within"]})
        variables = pod["spec"]["containers"][0]["env"]
        variables.remove({"name": "NSQUORUM_PIN_SETTINGS", "value": "true"})
        variables.remove({"name": "NSQUORUM_UNPIN", "value": "tls-required,erase-within"})
        self.assertEqual(node_pod({}), pod)

    def test_an_upgrade_that_forgets_its_values_is_refused(self):
        self.assertEqual(NAMES, dropped_pins(PINNED, {}))

    def test_a_variable_that_turns_a_guard_off_is_refused(self):
        env = GUARDS["env"] | {"NSQUORUM_REQUIRE_ACCOUNTS": False, "NSQUORUM_AUDIT_TOPIC": ""}
        self.assertEqual(["require-accounts", "audit-topic"], dropped_pins(PINNED, PINNED | {"env": env}))

    def test_a_restore_is_refused_before_it_stops_the_nodes(self):
        restore = {"restore": {"enabled": True, "generation": 1}, "backup": {"enabled": True}}
        self.assertEqual(NAMES, dropped_pins(PINNED, restore))

    def test_guards_may_stay_or_change_their_values(self):
        self.assertEqual([], dropped_pins(PINNED, PINNED | {"eraseWithin": "1d"}))

    def test_by_default_only_limits_may_go(self):
        self.assertEqual(NAMES[:-1], dropped_pins(GUARDS, {}))

    def test_a_reused_false_does_not_turn_pins_off(self):
        self.assertNotIn("NSQUORUM_PIN_SETTINGS", yaml.safe_dump(node_pod({"pinSettings": False})))

    def test_only_unpinned_guards_may_go(self):
        self.assertEqual(NAMES[2:], dropped_pins(PINNED | {"unpin": NAMES[:1]}, {"unpin": NAMES[1:2]}))

    def test_the_check_knows_each_setting_that_nodes_pin(self):
        table = (ROOT / "crates/node/src/shared_settings/table.rs").read_text()
        rows = table.replace("new(ENCRYPTION", 'new("encryption-key-file"').split("SharedSetting::new(")[1:]
        pinnable = [row.split('"')[1] for row in rows if ".pinned(" in row]
        env = {"NSQUORUM_" + name.upper().replace("-", "_"): "on" for name in pinnable}
        refused = dropped_pins({"pinSettings": True, "env": env}, {"env": {"NSQUORUM_AUDIT_TOPIC": ""}})
        self.assertIn("require-accounts", pinnable)
        self.assertCountEqual(pinnable, refused)
