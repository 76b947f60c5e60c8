"""The chart renders the same objects as the Kustomize manifests, except for the differences that are named here."""

import re
import unittest

import yaml

from rendering import (
    MANIFESTS,
    NAMESPACE,
    PRODUCTION,
    TOPICS,
    containers,
    kustomize,
    merged,
    mounted_claims,
    pod_specs,
    template,
    variable_sources,
)

# The values for each component, in the order in which a kustomization lists the components.
COMPONENTS = {
    "scale-guard": {"scaleGuard": {"enabled": True}},
    "zones": {"zones": {"enabled": True}},
    "monitoring": {"monitoring": {"enabled": True}},
    "backup": {"backup": {"enabled": True}},
    "restore-points": {"restorePoints": {"enabled": True}},
    "topics": {"topics": TOPICS},
    "pull-secret": {"image": {"pullSecrets": ["nsquorum-pull"]}},
    "tls": {"tls": {"enabled": True}},
    "tls-required": {"tls": {"enabled": True, "required": True}},
    "accounts": {"accounts": {"enabled": True}, "clientNetworks": []},
    "open-clients": {"clientNetworks": ["all"]},
    "encryption": {"encryption": {"enabled": True}},
    "other-secret": {"secret": {"acceptOther": True}},
    "hold-feature-level": {"holdFeatureLevel": 17},
}
BASES = {"one": {"replicas": 1}, "three": {}}
RESTORED_CLAIM = "PersistentVolumeClaim/data-2-nsquorum-0"
REPLACED = {"ConfigMap/nsquorum-replaced-data", "ConfigMap/nsquorum-replaced-data-1"}


def with_clients(components):
    """The chart renders nothing without one of these two."""
    return components if {"accounts", "open-clients"} & set(components) else ["open-clients", *components]


def without_helm_details(objects):
    """Removes what only the chart needs. Each removal fails if the chart lacks it."""
    if claim := objects.get("PersistentVolumeClaim/nsquorum-backup"):
        del claim["metadata"]["annotations"]["helm.sh/resource-policy"]
        if "EVERY" not in objects["ConfigMap/nsquorum-backup"]["data"]:
            [first_consumer] = [name for name in objects if name.startswith("Job/nsquorum-claim-")]
            del objects[first_consumer]
    if claim := objects.get(RESTORED_CLAIM):
        del claim["metadata"]["annotations"]["helm.sh/resource-policy"]
        [name] = [name for name in objects if name.startswith("Job/nsquorum-restore-")]
        objects["Job/nsquorum-restore-2"] = merged(objects.pop(name), {"metadata": {"name": "nsquorum-restore-2"}})
    for name in REPLACED & objects.keys():
        del objects[name]["metadata"]["annotations"]["helm.sh/resource-policy"]
    if job := objects.get("Job/nsquorum-topics"):
        del job["metadata"]["annotations"]
    if deployment := objects.get("Deployment/nsquorum-backup"):
        del deployment["spec"]["template"]["metadata"]["annotations"]
    # Each release has its own guard. Kustomize has one for all namespaces.
    guard = "nsquorum-scale-guard"
    if policy := objects.pop(f"ValidatingAdmissionPolicy/{guard}-{NAMESPACE}", None):
        binding = objects.pop(f"ValidatingAdmissionPolicyBinding/{guard}-{NAMESPACE}")
        del binding["spec"]["matchResources"]
        binding["spec"]["policyName"] = binding["spec"]["policyName"].removesuffix(f"-{NAMESPACE}")
        for item in policy, binding:
            item["metadata"]["name"] = guard
            objects[f"{item['kind']}/{guard}"] = item
    return objects


def without_kustomize_details(objects):
    # Neither is part of a release.
    del objects[f"Namespace/{NAMESPACE}"]
    del objects["Secret/nsquorum"]
    if claim := objects.get("PersistentVolumeClaim/nsquorum-backup"):
        del claim["metadata"]["annotations"]["kustomize.toolkit.fluxcd.io/prune"]
    objects["StatefulSet/nsquorum"]["spec"].setdefault("replicas", 1)
    for item in objects.values():
        if item["kind"].startswith("ValidatingAdmissionPolicy"):
            item["metadata"].pop("namespace", None)
    return objects


def without_check_of_generations(objects):
    """The chart stops all earlier generations, so it needs no second number."""
    objects.pop("ConfigMap/nsquorum-nodes-ran-in-generation-2", None)
    if replaced := objects.get("ConfigMap/nsquorum-replaced-data-1"):
        del replaced["data"]["asPrevious"]
    if objects.pop("ConfigMap/nsquorum-nodes-ran-in-generation-0", None):
        for name in "Job/nsquorum-restore-2", "CronJob/nsquorum-restore":
            [pod] = pod_specs(objects[name])
            del pod["containers"][0]["env"]
    return objects


def comparable(objects):
    """The objects as text, with the lists sorted whose order means nothing."""
    for pod in pod_specs(objects):
        pod["volumes"].sort(key=lambda volume: volume["name"])
        for container in containers(pod):
            container["volumeMounts"].sort(key=lambda mount: mount["name"])
            container.get("env", []).sort(key=lambda variable: variable["name"])
    return yaml.safe_dump(objects)


class SameObjects(unittest.TestCase):
    maxDiff = None

    def assert_same(self, base, *components):
        components = [name for name in COMPONENTS if name in with_clients(components)]
        values = merged({"scaleGuard": {"enabled": False}}, BASES[base], *(COMPONENTS[name] for name in components))
        with self.subTest(base=base, components=components):
            chart = without_helm_details(template(values))
            self.assert_variables_follow_those_they_use(chart)
            # Of the manifests only production restores by generations. Another variable would shift users' patches.
            variables = chart["StatefulSet/nsquorum"]["spec"]["template"]["spec"]["containers"][0]["env"]
            [guard] = [variable for variable in variables if variable["name"] == "NSQUORUM_REFUSAL"]
            variables.remove(guard)
            manifests = without_kustomize_details(kustomize(base, components))
            self.assertEqual(comparable(manifests), comparable(chart))

    def assert_variables_follow_those_they_use(self, objects):
        for pod in pod_specs(objects):
            for container in containers(pod):
                earlier = set()
                for variable in container.get("env", []):
                    self.assertLessEqual(set(re.findall(r"\$\((\w+)\)", variable.get("value", ""))), earlier)
                    earlier.add(variable["name"])

    def test_every_component_has_values(self):
        self.assertCountEqual(COMPONENTS, [folder.name for folder in (MANIFESTS / "components").iterdir()])

    def test_no_base_chooses_the_clients(self):
        for base in *BASES, "production":
            self.assertNotIn("NSQUORUM_CLIENT_NETWORKS", yaml.safe_dump(kustomize(base, [])))

    def test_one_node_and_three(self):
        for base in BASES:
            self.assert_same(base)

    def test_each_component_alone(self):
        for name in COMPONENTS:
            if name == "restore-points":
                self.assert_same("three", "backup", name)
            else:
                self.assert_same("three", name)

    def test_each_component_that_patches_other_components(self):
        for name in "pull-secret", "tls", "tls-required", "accounts", "encryption":
            self.assert_same("three", "monitoring", "backup", "restore-points", "topics", name)

    def test_all_components_together(self):
        self.assert_same("three", *(name for name in COMPONENTS if name != "tls"))
        self.assert_same("one", *(name for name in COMPONENTS if name != "tls-required"))

    def assert_same_in_production(self, components, values):
        """Production owns no namespace, and no claim for backups."""
        components = with_clients(components)
        chosen = [COMPONENTS[name] for name in components if name in COMPONENTS]
        values = merged({"scaleGuard": {"enabled": False}}, PRODUCTION, *chosen, values)
        chart = without_helm_details(template(values))
        chart.pop("PersistentVolumeClaim/nsquorum-backup", None)
        manifests = without_check_of_generations(kustomize("production", components))
        del manifests["Secret/nsquorum"]
        if claim := manifests.get(RESTORED_CLAIM):
            del claim["metadata"]["annotations"]["kustomize.toolkit.fluxcd.io/prune"]
            del manifests["ConfigMap/nsquorum-topics"]  # the user's own
        for name in REPLACED & manifests.keys():
            del manifests[name]["metadata"]["annotations"]["kustomize.toolkit.fluxcd.io/prune"]
        self.assertEqual(comparable(manifests), comparable(chart))

    def test_production(self):
        self.assert_same_in_production(["backup", "tls", "accounts", "encryption"], {})

    def test_production_with_a_bucket(self):
        values = {"backup": {"bucket": "s3://vault/queue"}}
        self.assert_same_in_production(["backup", "restore-points", "bucket", "tls", "encryption"], values)

    def test_both_steps_of_a_restore(self):
        names = ["backup", "restore-points", "topics", "pull-secret", "tls", "encryption"]
        self.assert_same_in_production([*names, "restoring"], {"restore": {"generation": 2, "enabled": True}})
        self.assert_same_in_production([*names, "restored"], {"restore": {"generation": 2}})

    def test_a_restore_moves_no_variable_that_a_patch_may_name_by_its_index(self):
        def variables(components):
            [pod] = pod_specs(kustomize("production", components)["StatefulSet/nsquorum"])
            return [variable["name"] for variable in pod["containers"][0]["env"]]

        self.assertEqual(variables(["backup"]), variables(["backup", "restored"]))

    def test_recovering_reads_the_survivor_and_fills_the_new_claim(self):
        objects = kustomize("production", ["backup", "encryption", "recovering"])
        [pod] = pod_specs(objects["Job/nsquorum-restore-2"])
        [container] = pod["containers"]
        key = "--encryption-key-file=/etc/nsquorum-encryption/keys"
        self.assertEqual(["recover", "--data-path=/survivor", "--into=/data", "--yes", key], container["args"])
        self.assertEqual({"/survivor": "data-1-nsquorum-2", "/data": "data-2-nsquorum-0"}, mounted_claims(pod))
        guard = {"name": "nsquorum-replaced-data-1", "key": "refusal", "optional": True}
        self.assertEqual(guard, variable_sources(pod)["NSQUORUM_REFUSAL_CLAIM"])

    def test_the_job_needs_an_unused_generation_and_a_previous_one_that_has_run_and_is_not_replaced(self):
        afterwards = kustomize("production", ["backup", "restored"])
        for component in "restoring", "recovering":
            [pod] = pod_specs(kustomize("production", ["backup", component])["Job/nsquorum-restore-2"])
            sources = variable_sources(pod)
            needed = {"name": "nsquorum-nodes-ran-in-generation-1", "key": "asNew"}
            self.assertEqual(needed, sources["PREVIOUS_HAS_RUN"])
            for reference in sources["NSQUORUM_REFUSAL_NEW"], sources["NSQUORUM_REFUSAL_OLD"]:
                self.assertIn(reference["key"], afterwards[f"ConfigMap/{reference['name']}"]["data"])
