"""Ceph's s3-tests against pods, by the name of their stack: `make kubernetes-test-all`."""

import json
import secrets
from pathlib import Path
from typing import Final

import pytest

from conformance.configuration import KMS_KEY_IDS, ROLES
from tests.deploy.project import REPOSITORY, STACK, Project
from tests.kubernetes.cluster import Cluster
from tests.kubernetes.commands import run
from tests.kubernetes.downloads import S3_TESTS
from tests.kubernetes.images import RUCKET_IMAGE
from tests.kubernetes.regions import VOLUME_BYTES

pytestmark = pytest.mark.skipif(not S3_TESTS, reason="RUCKET_S3_TESTS names no ceph/s3-tests")
_NAME: Final = "judged"
_NODE_PORT: Final = 30090
_DAY_S: Final = 10
_KNOWN_FAILURES: Final = REPOSITORY / "conformance" / "expectations" / "d1.toml"


@pytest.mark.timeout(1800)
def test_the_gate_is_open_for_a_stack_that_has_what_the_suite_needs(
    cluster: Cluster, tmp_path: Path
) -> None:
    """Each 8th test, as in CI; docs/guides/conformance.md lists the needs."""
    cluster.add_storage_class(_NAME, volumes_per_node=1, size_bytes=VOLUME_BYTES)
    _create_keys()
    kms_keys = {"secretKeyRef": {"name": "keys", "key": "kms_keys"}}
    values = {
        "persistence": {"size": "5Gi", "storageClass": _NAME},
        "service": {"type": "NodePort", "nodePort": _NODE_PORT},
        "encryption": {"existingSecret": "keys"},
        "extraEnv": [{"name": "RUCKET__STORAGE__ENCRYPTION__KMS_KEYS", "valueFrom": kms_keys}],
    }
    endpoint = f"http://{cluster.nodes[0].address}:{_NODE_PORT}"
    region = {
        "name": _NAME,
        "kubernetes": {"namespace": _NAME, "endpoint": endpoint, "values": values},
        "users": [{"name": role, "email": f"{role}@example.com"} for role in ROLES],
        "settings": {
            "server": {"workers": 1},
            "storage.encryption": {"customer_keys_without_tls": True},
            "storage.lifecycle": {"day_s": _DAY_S, "interval_s": 1},
        },
    }
    project = Project(tmp_path / "project")
    stack = {"substrate": "kubernetes", "image": RUCKET_IMAGE, "start_timeout_s": 600}
    project.declare({**stack, "allow_plain_http": True, "data": "delete", "regions": [region]})
    shell = project.terminal()
    shell.type("make up")
    gate = f"--every 8 --lifecycle-day-s {_DAY_S} --expectations {_KNOWN_FAILURES}"

    judged = shell.type(f"make conformance SUITE={S3_TESTS} ARGS='--stack {STACK} {gate}'")

    print(judged.out)
    assert "regression check: passed" in judged.out
    shell.type("make down")


def _create_keys() -> None:
    keys = {
        "master_key": secrets.token_hex(32),
        "kms_keys": json.dumps([f"{name}:{secrets.token_hex(32)}" for name in KMS_KEY_IDS]),
    }
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "keys"}}
    run("kubectl", "create", "namespace", _NAME)
    run("kubectl", "-n", _NAME, "create", "-f-", text=json.dumps({**secret, "stringData": keys}))
