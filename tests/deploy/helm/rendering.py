"""Renders the chart and the Kustomize manifests into objects, keyed by "KIND/NAME"."""

import os
import shutil
import subprocess
import tempfile
from pathlib import Path

import yaml
from harness.repository import ROOT

CHART = ROOT / "deploy/helm/nsquorum"
MANIFESTS = ROOT / "deploy/kubernetes"
NAMESPACE = "queue"
PRODUCTION = yaml.safe_load((CHART / "values-production.yaml").read_text())
TOPICS = '[topics.invoices]\ndedup_key = "json:/number"\n'

# The values that have no default, and the one that rendering without a cluster needs.
REQUIRED = {
    "image": {"repository": "registry.example/nsquorum", "tag": "1"},
    "storage": {"className": "fast", "size": "20Gi"},
    "clientNetworks": ["all"],
    "secret": {"create": False},
}
SETTINGS = """image=registry.example/nsquorum:1
storageClass=fast
storageSize=20Gi
secret=a
otherSecret=b
token=c
tokenHash=d
bucket=s3://vault/queue
generations=2,1
survivor=data-1-nsquorum-2
"""


class Failed(Exception):
    """A program exited with an error. The message is what it printed."""


def run(*command, stdin=""):
    # No test may reach the Kubernetes of the person who runs it.
    environment = {**os.environ, "KUBECONFIG": os.devnull}
    result = subprocess.run(command, input=stdin, env=environment, capture_output=True, text=True)
    if result.returncode != 0:
        raise Failed(result.stdout + result.stderr)
    return result.stdout


def helm(*arguments, stdin=""):
    return run(os.environ.get("HELM", "helm"), *arguments, stdin=stdin)


def merged(*layers):
    """Merges values as Helm does: maps key by key, and otherwise the later layer wins."""
    result = {}
    for layer in layers:
        for key, value in layer.items():
            if isinstance(value, dict) and isinstance(result.get(key), dict):
                result[key] = merged(result[key], value)
            else:
                result[key] = value
    return result


def objects(text):
    documents = [document for document in yaml.safe_load_all(text) if document]
    return {f"{document['kind']}/{document['metadata']['name']}": document for document in documents}


def template(values, *flags, chart=CHART):
    arguments = ["template", "release", chart, "--namespace", NAMESPACE, "--kube-version=1.30.0", "--values=-"]
    return objects(helm(*arguments, *flags, stdin=yaml.safe_dump(merged(REQUIRED, values))))


def component_path(base, name):
    """A base may have a variant of its own."""
    folder = base if (MANIFESTS / base / name).is_dir() else "components"
    return f"../kubernetes/{folder}/{name}"


def kustomize(base, components):
    kustomization = {
        "resources": [f"../kubernetes/{base}"],
        "namespace": NAMESPACE,
        "components": [component_path(base, name) for name in components],
    }
    if "topics" in components:
        options = {"disableNameSuffixHash": True}
        kustomization["configMapGenerator"] = [
            {"name": "nsquorum-topics", "files": ["topics.toml"], "options": options}
        ]
    with tempfile.TemporaryDirectory() as work:
        shutil.copytree(MANIFESTS, Path(work, "kubernetes"), ignore=shutil.ignore_patterns("settings.env"))
        Path(work, "kubernetes/settings/settings.env").write_text(SETTINGS)
        overlay = Path(work, "overlay")
        overlay.mkdir()
        (overlay / "topics.toml").write_text(TOPICS)
        (overlay / "kustomization.yaml").write_text(yaml.safe_dump(kustomization))
        return objects(run("kustomize", "build", overlay))


def pod_specs(value):
    """Yields the spec of every pod template within a value."""
    if isinstance(value, dict):
        if "containers" in value:
            yield value
        for child in value.values():
            yield from pod_specs(child)


def containers(pod):
    return pod.get("initContainers", []) + pod["containers"]


def stop_hook(pod):
    return pod["containers"][0]["lifecycle"]["preStop"]["exec"]["command"]


def mounted_claims(pod):
    """The claim at each path of the pod's first container."""
    claims = {volume["name"]: volume.get("persistentVolumeClaim") for volume in pod["volumes"]}
    mounts = pod["containers"][0]["volumeMounts"]
    return {mount["mountPath"]: claims[mount["name"]]["claimName"] for mount in mounts if claims[mount["name"]]}


def variable_sources(pod):
    """The reference to a ConfigMap's key of each variable of the pod's first container."""
    return {variable["name"]: variable["valueFrom"]["configMapKeyRef"] for variable in pod["containers"][0]["env"]}
