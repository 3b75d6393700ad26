"""The fields of the `production` template, with one pod in each region."""

import json
import sys

import httpx
import pytest
import yaml

from tests.deploy import production
from tests.deploy.project import REPOSITORY, STACK, Project
from tests.kubernetes.commands import run
from tests.kubernetes.images import RUCKET_IMAGE
from tests.kubernetes.regions import VOLUME_BYTES

pytestmark = pytest.mark.timeout(2400)
_NAMESPACE = "production"
_KUBECTL = ("kubectl", "-n", _NAMESPACE)


def _topology(cluster):
    template = yaml.safe_load((REPOSITORY / "infra/Pulumi.production.yaml").read_text())
    topology = template["config"]["rucket:topology"]
    cluster.add_storage_class(_NAMESPACE, volumes_per_node=2, size_bytes=VOLUME_BYTES)
    for port, region in enumerate(topology["regions"], 30180):
        del region["nodes"]
        region["kubernetes"] = {
            "namespace": _NAMESPACE,
            "replicas": 1,
            "endpoint": f"https://{cluster.nodes[0].address}:{port}",
            "values": {
                "persistence": {"size": "5Gi", "storageClass": _NAMESPACE},
                "service": {"type": "NodePort", "nodePort": port},
                "networkPolicy": {"metricsFrom": [{"ipBlock": {"cidr": "10.0.0.0/8"}}]},
                # The local Kubernetes has no Prometheus operator.
                "metrics": {
                    key: {"enabled": False} for key in ("serviceMonitor", "prometheusRule")
                },
            },
        }
    return topology | {
        "substrate": "kubernetes",
        "image": RUCKET_IMAGE,
        "start_timeout_s": 400,
        "settings": {"server": {"workers": 1}},
        "monitoring": {"canary": True},
    }


def _canary_metrics():
    selector = "--selector=app.kubernetes.io/name=rucket-canary"
    address = run(*_KUBECTL, "get", "pods", selector, "-o=jsonpath={.items[0].status.podIP}")
    return httpx.get(f"http://{address}:9089/metrics", timeout=60).text


def test_keys_copies_backups_and_the_canary_work_in_pods(cluster, tmp_path):
    project, topology = Project(tmp_path / "project"), _topology(cluster)
    launcher = {"rucketctl ": f"{sys.executable} -m rucket_platform.ctl "}
    terminal = project.terminal({"RUCKET_STACK": STACK}, launcher)
    project.declare(topology)
    terminal.type("rucketctl up")

    production.assert_copies_are_encrypted(terminal)
    production.assert_canary_is_healthy(_canary_metrics)
    again = terminal.type("rucketctl up")
    assert "is already up" in again.out, again.all

    # The objects need the first key, which only the kept Secrets have after `down`.
    terminal.type("rucketctl down")
    topology["encryption"]["key_version"] = 2
    project.declare(topology | {"data": "delete"})
    terminal.type("rucketctl up")
    production.assert_backups_restore(terminal)

    saved = json.loads((tmp_path / "production-secrets.json").read_text())["regions"]["eu"]
    keys, backup = saved["settings"]["storage.encryption"], saved["settings"]["backup"]
    (first_key,) = keys["previous_keys"]
    readable = run(*_KUBECTL, "get", "configmaps,pods", "-o=json") + "".join(
        path.read_text() for path in (project.state / "pulumi/state").rglob("*.json")
    )
    for secret in (keys["master_key"], first_key, backup["secret_key"]):
        assert secret not in readable
    terminal.type("rucketctl down")
    assert "master-keys" not in run(*_KUBECTL, "get", "secrets")
