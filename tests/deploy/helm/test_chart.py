"""What the chart does and refuses without a cluster. tests/kubernetes covers the checks that look into one."""

import shutil
import tempfile
import unittest
from pathlib import Path

import tomllib
import yaml
from harness.repository import ROOT

from rendering import (
    CHART,
    NAMESPACE,
    PRODUCTION,
    REQUIRED,
    TOPICS,
    Failed,
    containers,
    helm,
    mounted_claims,
    pod_specs,
    stop_hook,
    template,
    variable_sources,
)

ALL_PODS = {"backup": {"enabled": True}, "restorePoints": {"enabled": True}, "topics": TOPICS}


def node_pod(values):
    return template(values)["StatefulSet/nsquorum"]["spec"]["template"]


def restore_job(generation):
    objects = template(ALL_PODS | {"restore": {"enabled": True, "generation": generation}})
    [job] = [item for item in objects.values() if item["kind"] == "Job"]
    return job


class Refusals(unittest.TestCase):
    def assert_refused(self, values, pattern):
        with self.subTest(values=values), self.assertRaisesRegex(Failed, pattern):
            template(values)

    def test_the_schema_names_a_wrong_value(self):
        for name, values in [
            ("replicaCount", {"replicaCount": 3}),
            ("oneCluster", {"backup": {"oneCluster": True}}),
            ("replicas", {"replicas": 0}),
            ("replicas", {"replicas": "three"}),
            ("replicas", {"replicas": None}),
            ("holdFeatureLevel", {"holdFeatureLevel": "0.7.0"}),
            ("eraseWithin", {"eraseWithin": 24}),
            ("pinSettings", {"pinSettings": "true"}),
            ("unpin", {"unpin": "require-accounts"}),
            ("unpin", {"unpin": ["accounts"]}),
            ("clientNetworks", {"clientNetworks": "all"}),
            ("omitUserIds", {"omitUserIds": "false"}),
            ("enable", {"tls": {"enable": True}}),
            ("accounts", {"accounts": True}),
            ("encryption.enabled", {"encryption": {"enabled": "false"}}),
            ("image.repository", {"image": {"repository": "registry.example/nsquorum:1"}}),
            ("image.tag", {"image": {"tag": 0.3}}),
            ("image.pullSecrets", {"image": {"pullSecrets": [{"name": "pull"}]}}),
            ("storage.size", {"storage": {"size": "100GB"}}),
            ("storage.size", {"storage": {"size": 100}}),
            ("backup.keep", {"backup": {"keep": 0}}),
            ("backup.schedule", {"backup": {"schedule": "02:17"}}),
            ("restorePoints.every", {"restorePoints": {"every": "30"}}),
            ("msg-timeout", {"env": {"msg-timeout": "2m"}}),
            ("topics", {"topics": {"invoices": {}}}),
            ("matchLabels", {"networkPolicy": {"clients": [{"matchLabels": {"a": "b"}}]}}),
            ("limit", {"resources": {"limit": {"memory": "2Gi"}}}),
        ]:
            self.assert_refused(values, rf"(?s)specifications of the schema.*\b{name}\b")

    def test_a_missing_value_is_explained(self):
        self.assert_refused({"image": {"repository": ""}}, "Set image.repository")
        self.assert_refused({"storage": {"className": ""}}, "Set storage.className")
        self.assert_refused({"storage": {"size": ""}}, "Set storage.size")

    def test_values_that_do_not_choose_the_clients_are_explained(self):
        for values in [
            {},
            {"clientNetworks": None},  # as with --reuse-values
            {"accounts": {"enabled": True}, "env": {"NSQUORUM_REQUIRE_ACCOUNTS": False}},
            {"env": {"NSQUORUM_TLS_CLIENT_AUTH_POLICY": "require"}},
        ]:
            self.assert_refused({"clientNetworks": []} | values, r"(?s)accounts.enabled=true.*clientNetworks=\{all\}")

    def test_values_that_cannot_work_are_explained(self):
        self.assert_refused({"replicas": 2}, "two nodes stop while either is down")
        self.assert_refused({"tls": {"required": True}}, "tls.required needs tls.enabled")
        self.assert_refused({"restorePoints": {"enabled": True}}, "needs backup.enabled")
        self.assert_refused(ALL_PODS | {"restore": {"enabled": True}}, "raise restore.generation")
        self.assert_refused({"restore": {"enabled": True, "generation": 1}}, "or restore.survivors")

    def test_the_choices_of_a_restore_cannot_stay_for_the_next(self):
        for left in [{"from": "/backups/old"}, {"flags": ["--no-resend"]}, {"survivors": ["data-nsquorum-1"]}]:
            self.assert_refused({"restore": {"generation": 1} | left}, "the next restore would use them")

    def test_no_secret_is_generated_without_a_cluster(self):
        self.assert_refused({"secret": {"create": True}}, "Set secret.create=false")


class Safety(unittest.TestCase):
    def test_an_upgrade_renders_no_secret(self):
        objects = template({"secret": {"create": True}, "accounts": {"enabled": True}}, "--is-upgrade")
        self.assertNotIn("Secret", [item["kind"] for item in objects.values()])

    def test_adding_pods_restarts_none(self):
        self.assertEqual(node_pod({"replicas": 3}), node_pod({"replicas": 5}))

    def test_a_hold_adds_only_a_variable(self):
        pod = node_pod({"holdFeatureLevel": 17})
        pod["spec"]["containers"][0]["env"].remove({"name": "NSQUORUM_HOLD_FEATURE_LEVEL", "value": "17"})
        self.assertEqual(node_pod({"holdFeatureLevel": 0}), pod)

    def test_the_default_drain_has_its_time_also_with_a_reused_zero(self):
        for values in {}, {"nodes": {"consumerDrainSeconds": 0}}, {"nodes": None}:
            pod = node_pod(values)["spec"]
            self.assertNotIn("NSQUORUM_CONSUMER_DRAIN", [variable["name"] for variable in pod["containers"][0]["env"]])
            self.assertEqual(60, pod["terminationGracePeriodSeconds"])
        self.assertEqual(660, node_pod(PRODUCTION)["spec"]["terminationGracePeriodSeconds"])

    def test_a_drain_adds_its_variable_and_lengthens_the_stop(self):
        for wait, grace in [(0, 75), (600, 675)]:
            pod = node_pod({"nodes": {"stopWaitSeconds": wait, "consumerDrainSeconds": 45}})["spec"]
            self.assertIn({"name": "NSQUORUM_CONSUMER_DRAIN", "value": "45s"}, pod["containers"][0]["env"])
            self.assertEqual(pod["terminationGracePeriodSeconds"], grace)

    def test_a_time_for_erasing_adds_only_a_variable(self):
        pod = node_pod({"eraseWithin": "24h"})
        pod["spec"]["containers"][0]["env"].remove({"name": "NSQUORUM_ERASE_WITHIN", "value": "24h"})
        self.assertEqual(node_pod({}), pod)

    def test_the_stop_hook_needs_neither_dns_nor_a_client_certificate(self):
        tls = {"tls": {"enabled": True, "required": True}}
        plain_check = {"name": "NSQUORUM_PLAIN_NODE_CHECK", "value": "true"}
        pod = node_pod(PRODUCTION | tls)["spec"]
        servers = [word for word in stop_hook(pod) if word.startswith("--server")]
        self.assertEqual(["--server=127.0.0.1:4151"], servers)
        self.assertIn(plain_check, pod["containers"][0]["env"])
        self.assertNotIn(plain_check, node_pod(tls)["spec"]["containers"][0]["env"])

    def test_the_backups_outlive_the_release(self):
        claim = template(ALL_PODS)["PersistentVolumeClaim/nsquorum-backup"]
        self.assertEqual("keep", claim["metadata"]["annotations"]["helm.sh/resource-policy"])

    def test_the_guard_is_on_by_default_and_covers_only_its_namespace(self):
        binding = template({})[f"ValidatingAdmissionPolicyBinding/nsquorum-scale-guard-{NAMESPACE}"]
        selector = binding["spec"]["matchResources"]["namespaceSelector"]
        self.assertEqual({"matchLabels": {"kubernetes.io/metadata.name": NAMESPACE}}, selector)


class Values(unittest.TestCase):
    def test_env_adds_and_overrides_variables(self):
        env = {"NSQUORUM_ADMIN_NETWORKS": "none", "NSQUORUM_MAX_MSG_SIZE": 10485760, "NSQUORUM_SNAPPY": False}
        variables = node_pod({"env": env})["spec"]["containers"][0]["env"]
        self.assertEqual(
            [
                {"name": "NSQUORUM_ADMIN_NETWORKS", "value": "none"},
                {"name": "NSQUORUM_MAX_MSG_SIZE", "value": "10485760"},
                {"name": "NSQUORUM_SNAPPY", "value": "false"},
            ],
            [variable for variable in variables if variable["name"] in env],
        )

    def test_client_networks_become_one_variable(self):
        variables = node_pod({"clientNetworks": ["10.244.0.0/16", "fd00::/8"]})["spec"]["containers"][0]["env"]
        self.assertIn({"name": "NSQUORUM_CLIENT_NETWORKS", "value": "10.244.0.0/16,fd00::/8"}, variables)

    def test_a_variable_can_choose_the_clients(self):
        for name, value in [
            ("NSQUORUM_CLIENT_NETWORKS", "all"),
            ("NSQUORUM_AUTH_HTTP_ADDRESS", "auth:4181"),
            ("NSQUORUM_TLS_CLIENT_AUTH_POLICY", "require-verify"),
        ]:
            pod = node_pod({"clientNetworks": None, "env": {name: value}})
            self.assertIn({"name": name, "value": value}, pod["spec"]["containers"][0]["env"])

    def test_placement_applies_to_all_pods(self):
        placement = {"nodeSelector": {"pool": "queue"}, "tolerations": [{"key": "queue", "operator": "Exists"}]}
        pods = pod_specs(template(ALL_PODS | placement))
        self.assertEqual([placement] * 5, [{key: pod[key] for key in placement} for pod in pods])

    def test_the_nodes_get_their_annotations_priority_and_resources(self):
        resources = {"requests": {"cpu": 2, "memory": "4Gi"}, "limits": {"memory": "4Gi"}}
        pod = node_pod({"podAnnotations": {"a": "b"}, "priorityClassName": "high", "resources": resources})
        self.assertEqual({"a": "b"}, pod["metadata"]["annotations"])
        self.assertEqual("high", pod["spec"]["priorityClassName"])
        self.assertEqual(resources, pod["spec"]["containers"][0]["resources"])

    def test_clients_restrict_only_the_clients_ports(self):
        clients = [{"namespaceSelector": {"matchLabels": {"queue-client": "true"}}}]
        expected = template({})["NetworkPolicy/nsquorum"]
        expected["spec"]["ingress"][0]["from"] = clients
        self.assertEqual(expected, template({"networkPolicy": {"clients": clients}})["NetworkPolicy/nsquorum"])

    def test_monitoring_takes_labels_and_can_omit_the_alerts(self):
        objects = template({"monitoring": {"enabled": True, "labels": {"release": "prometheus"}}})
        for kind in "ServiceMonitor", "PrometheusRule":
            self.assertEqual({"release": "prometheus"}, objects[f"{kind}/nsquorum"]["metadata"]["labels"])
        self.assertNotIn("PrometheusRule/nsquorum", template({"monitoring": {"enabled": True, "alerts": False}}))

    def test_backups_take_their_own_settings(self):
        backup = {"enabled": True, "schedule": "@daily", "keep": 3, "storage": {"className": "slow", "size": "1Ti"}}
        objects = template({"backup": backup, "restorePoints": {"enabled": True, "every": "5m"}})
        self.assertEqual("@daily", objects["CronJob/nsquorum-backup"]["spec"]["schedule"])
        settings = objects["ConfigMap/nsquorum-backup"]["data"]
        self.assertEqual(("3", "5m"), (settings["KEEP"], settings["EVERY"]))
        claim = objects["PersistentVolumeClaim/nsquorum-backup"]["spec"]
        self.assertEqual(("slow", "1Ti"), (claim["storageClassName"], claim["resources"]["requests"]["storage"]))
        # The running pod would keep its old settings.
        self.assertNotEqual(template(ALL_PODS)["Deployment/nsquorum-backup"], objects["Deployment/nsquorum-backup"])


class Adapting(unittest.TestCase):
    def test_a_pod_template_is_merged_and_null_removes_a_key(self):
        variable = {"name": "TEAM", "value": "billing"}
        spec = {
            "securityContext": {"runAsUser": 1000680000, "fsGroup": None},
            "containers": [{"name": "nsquorum", "env": [variable]}, {"name": "logs", "image": "logs:1"}],
        }
        expected = node_pod({})
        expected["metadata"]["labels"]["team"] = "billing"
        expected["spec"]["securityContext"]["runAsUser"] = 1000680000
        del expected["spec"]["securityContext"]["fsGroup"]
        expected["spec"]["containers"][0]["env"].append(variable)
        expected["spec"]["containers"].append(spec["containers"][1])
        patch = {"metadata": {"labels": {"team": "billing"}}, "spec": spec}
        self.assertEqual(expected, node_pod({"nodes": {"podTemplate": patch}}))

    def test_a_switch_omits_the_user_ids_of_all_pods(self):
        expected = template(ALL_PODS)
        for pod in pod_specs(expected):
            for key in "runAsUser", "runAsGroup", "fsGroup":
                del pod["securityContext"][key]
        self.assertEqual(expected, template(ALL_PODS | {"omitUserIds": True}))

    def test_the_manuals_values_for_eks_give_the_region_to_each_container_that_uses_the_bucket(self):
        section = (ROOT / "docs/reference/kubernetes.md").read_text().split("### EKS")[1]
        values = yaml.safe_load(section.split("```")[1].removeprefix("yaml"))
        with_region = []
        for pod in pod_specs(template(ALL_PODS | values)):
            for container in containers(pod):
                if any(variable["name"] == "AWS_REGION" for variable in container.get("env", [])):
                    with_region.append(container["name"])
        self.assertCountEqual(["backup", "backup", "verify", "restore"], with_region)

    def test_a_jobs_container_is_changed_only_where_it_exists(self):
        expected = template(ALL_PODS)
        [pod] = pod_specs(expected["CronJob/nsquorum-backup"])
        pod["containers"][0]["workingDir"] = "/tmp"
        patch = {"spec": {"containers": [{"name": "verify", "workingDir": "/tmp"}]}}
        self.assertEqual(expected, template(ALL_PODS | {"jobs": {"podTemplate": patch}}))

    def test_no_job_gets_the_label_of_the_nodes(self):
        patch = {"metadata": {"labels": {"app.kubernetes.io/name": "nsquorum"}}}
        with self.assertRaisesRegex(Failed, "cannot set the label"):
            template(ALL_PODS | {"jobs": {"podTemplate": patch}})

    def test_in_production_every_container_has_a_memory_limit(self):
        pods = pod_specs(template(PRODUCTION | ALL_PODS))
        limits = [container["resources"]["limits"] for pod in pods for container in containers(pod)]
        self.assertEqual([{"memory": "1Gi"}] * 7, limits)

    def test_all_pods_use_the_service_account(self):
        objects = template(ALL_PODS | {"serviceAccount": {"create": True, "annotations": {"a": "b"}}})
        self.assertEqual({"a": "b"}, objects["ServiceAccount/nsquorum"]["metadata"]["annotations"])
        self.assertEqual(["nsquorum"] * 5, [pod["serviceAccountName"] for pod in pod_specs(objects)])

    def test_the_external_service_has_the_ports_of_the_inner_one(self):
        objects = template({"externalService": {"enabled": True, "sourceRanges": ["10.0.0.0/8"]}})
        outer = {"type": "LoadBalancer", "loadBalancerSourceRanges": ["10.0.0.0/8"]}
        self.assertEqual(objects["Service/nsquorum"]["spec"] | outer, objects["Service/nsquorum-external"]["spec"])

    def test_backups_in_a_bucket_need_no_claim(self):
        objects = template({"backup": {"enabled": True, "bucket": "s3://vault/queue"}})
        self.assertEqual("s3://vault/queue", objects["ConfigMap/nsquorum-backup"]["data"]["BACKUPS"])
        self.assertNotIn("PersistentVolumeClaim/nsquorum-backup", objects)
        self.assertNotIn("claimName: nsquorum-backup", yaml.safe_dump(objects))

    def test_reused_values_need_none_of_these(self):
        missing = dict.fromkeys(["nodes", "jobs", "serviceAccount", "externalService", "restore"])
        missing |= dict.fromkeys(["holdFeatureLevel", "eraseWithin", "pinSettings", "unpin", "omitUserIds"])
        self.assertEqual(template(ALL_PODS), template(ALL_PODS | missing))


class Restoring(unittest.TestCase):
    def job_pod(self, objects):
        [name] = [name for name in objects if name.startswith("Job/")]
        return objects[name]["spec"]["template"]["spec"]

    def test_only_the_job_runs_and_it_gets_its_flags(self):
        restore = {"enabled": True, "generation": 3, "from": "/backups/old", "flags": ["--no-resend"]}
        objects = template(PRODUCTION | ALL_PODS | {"restore": restore})
        self.assertFalse({"StatefulSet/nsquorum", "Deployment/nsquorum-backup"} & objects.keys())
        pod = self.job_pod(objects)
        self.assertLessEqual({"--from=/backups/old", "--no-resend"}, set(pod["containers"][0]["args"]))
        self.assertEqual({"/backups": "nsquorum-backup", "/data": "data-3-nsquorum-0"}, mounted_claims(pod))

    def test_only_a_named_backup_may_be_partial(self):
        for named in {}, {"flags": ["--until=15m"]}, {"from": "/backups/old"}:
            objects = template(ALL_PODS | {"restore": {"enabled": True, "generation": 1} | named})
            self.assertEqual("from" in named, "--accept-partial" in self.job_pod(objects)["containers"][0]["args"])
        self.assertNotIn("--accept-partial", yaml.safe_dump(template(ALL_PODS)))

    def test_a_failed_restore_is_not_tried_again(self):
        objects = template(ALL_PODS | {"restore": {"enabled": True, "generation": 1}})
        for job in restore_job(1), objects["CronJob/nsquorum-restore"]["spec"]["jobTemplate"]:
            self.assertEqual(0, job["spec"]["backoffLimit"])
            self.assertEqual("Never", job["spec"]["template"]["spec"]["restartPolicy"])

    def start_nodes(self, generation, jobs):
        """A copy of the chart gives its check the Jobs that `lookup` would find."""
        check = '{{ include "nsquorum.checkRestoreJob" (dict "root" . "jobs" (.Files.Get "jobs" | fromYamlArray)) }}'
        with tempfile.TemporaryDirectory() as folder:
            chart = shutil.copytree(CHART, Path(folder, "nsquorum"))
            (chart / "jobs").write_text(yaml.safe_dump(jobs))
            (chart / "templates/check-job.yaml").write_text(check)
            template({"restore": {"generation": generation}}, chart=chart)

    def test_no_node_starts_on_a_restore_that_has_not_succeeded(self):
        for status in {}, {"active": 1}, {"failed": 1}:
            with self.assertRaisesRegex(Failed, "has not succeeded, so the claim data-2-nsquorum-0 may lack"):
                self.start_nodes(2, [restore_job(2) | {"status": status}])

    def test_nodes_start_if_the_job_has_succeeded_is_deleted_or_is_given_up(self):
        self.start_nodes(2, [restore_job(2) | {"status": {"succeeded": 1}}, {"metadata": {"name": "other"}}])
        self.start_nodes(2, [])
        self.start_nodes(1, [restore_job(2) | {"status": {"failed": 1}}])

    def test_survivors_need_no_backups(self):
        survivors = ["data-nsquorum-1", "data-nsquorum-4"]
        pod = self.job_pod(template({"restore": {"enabled": True, "generation": 1, "survivors": survivors}}))
        paths = {f"/survivors/{claim}": claim for claim in survivors}
        self.assertEqual(paths | {"/data": "data-1-nsquorum-0"}, mounted_claims(pod))
        flags = [f"--data-path={path}" for path in paths]
        self.assertEqual(["recover", *flags, "--into=/data", "--yes"], pod["containers"][0]["args"])

    def test_replaced_survivors_stop_the_job_without_a_look_at_kubernetes(self):
        for survivor, later_generation in ("data-nsquorum-1", 1), ("data-1-nsquorum-2", 2):
            pod = self.job_pod(template({"restore": {"enabled": True, "generation": 3, "survivors": [survivor]}}))
            reference = variable_sources(pod)["NSQUORUM_REFUSAL"]
            name = f"ConfigMap/{reference['name']}"
            self.assertIn(reference["key"], template({"restore": {"generation": later_generation}})[name]["data"])
            self.assertNotIn(name, template({"restore": {"generation": later_generation - 1}}))

    def stopped_generations(self, restore):
        """The generations, up to 3, whose nodes get a refusal from the objects that outlive these values."""
        objects = template(ALL_PODS | {"restore": restore})
        stopped = []
        for generation in range(4):
            [container] = node_pod({"restore": {"generation": generation}})["spec"]["containers"]
            [variable] = [variable for variable in container["env"] if variable["name"] == "NSQUORUM_REFUSAL"]
            reference = variable["valueFrom"]["configMapKeyRef"]
            self.assertTrue(reference["optional"])
            if config_map := objects.get(f"ConfigMap/{reference['name']}"):
                annotations = config_map["metadata"]["annotations"]
                self.assertEqual("keep", annotations["helm.sh/resource-policy"])
                self.assertIn("Prune=false", annotations["argocd.argoproj.io/sync-options"])
                self.assertNotIn("helm.sh/hook", annotations)  # Argo CD would delete it in each sync
                way_out = f"If no restore has run, .* delete the ConfigMap {reference['name']}$"
                self.assertRegex(config_map["data"][reference["key"]], way_out)
                stopped.append(generation)
        return stopped

    def test_restored_nodes_stop_all_earlier_generations(self):
        self.assertEqual([], self.stopped_generations({"generation": 0}))
        self.assertEqual([0, 1], self.stopped_generations({"generation": 2}))

    def test_a_restore_can_be_given_up_until_its_nodes_run(self):
        self.assertEqual([], self.stopped_generations({"generation": 2, "enabled": True}))


class Package(unittest.TestCase):
    def test_the_chart_and_its_image_have_the_programs_version(self):
        version = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
        self.assertEqual(version, yaml.safe_load((CHART / "Chart.yaml").read_text())["version"])
        image = node_pod({"image": {"tag": ""}})["spec"]["containers"][0]["image"]
        self.assertEqual(f"registry.example/nsquorum:{version}", image)

    def test_a_packaged_copy_of_the_folder_has_the_alert_rules(self):
        with tempfile.TemporaryDirectory() as folder:
            copy = shutil.copytree(CHART, Path(folder, "nsquorum"), symlinks=True)
            helm("package", copy, "--destination", folder)
            [package] = Path(folder).glob("*.tgz")
            rule = template({"monitoring": {"enabled": True}}, chart=package)["PrometheusRule/nsquorum"]
        alerts = yaml.safe_load((ROOT / "deploy/monitoring/alerts.yaml").read_text())
        self.assertEqual(alerts, rule["spec"], "copy deploy/monitoring/alerts.yaml into the chart's folder files")

    def test_helm_lint_finds_nothing(self):
        values = yaml.safe_dump(REQUIRED | ALL_PODS)
        self.assertIn("0 chart(s) failed", helm("lint", "--strict", CHART, "--values=-", stdin=values))
