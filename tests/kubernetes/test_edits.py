"""Edits of a stack in Kubernetes, whose ledger is a Secret."""

import pytest

from tests.deploy.project import Project
from tests.deploy.pulumi_world import EVERY_SUBSTRATE, PulumiWorld, edit
from tests.kubernetes.commands import run
from tests.kubernetes.images import RUCKET_IMAGE
from tests.kubernetes.regions import VOLUME_BYTES

pytestmark = pytest.mark.timeout(1800)
_NAMESPACE, _NODE_PORT = "edits", 30075


def test_edits_lose_nothing_and_leave_no_removed_access(cluster, tmp_path):
    cluster.add_storage_class(_NAMESPACE, volumes_per_node=1, size_bytes=VOLUME_BYTES)
    pods = {
        "namespace": _NAMESPACE,
        "replicas": 1,
        "endpoint": f"http://{cluster.nodes[0].address}:{_NODE_PORT}",
        "values": {
            "persistence": {"size": "5Gi", "storageClass": _NAMESPACE},
            "service": {"type": "NodePort", "nodePort": _NODE_PORT},
        },
    }
    base = {
        "substrate": "kubernetes",
        "allow_plain_http": True,
        "image": RUCKET_IMAGE,
        "start_timeout_s": 600,
        "settings": {"server": {"workers": 1}},
        "regions": [{"name": "eu", "kubernetes": pods}],
    }
    project = Project(tmp_path)

    try:
        edit(PulumiWorld(project, project.terminal(), base), 1, EVERY_SUBSTRATE)
    finally:
        run("kubectl", "delete", "namespace", _NAMESPACE, "--ignore-not-found")
