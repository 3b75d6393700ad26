"""`down` and `up` after someone has changed or deleted the objects that protect the volumes.

The tests run in order on one stack with a single pod: `make kubernetes-test-all`.
"""

import json
from collections.abc import Iterator
from typing import Any, Final

import pytest

from rucket_platform.provider.erasure import CONSENT
from tests.deploy.project import Project
from tests.kubernetes.cluster import Cluster
from tests.kubernetes.commands import run
from tests.kubernetes.images import RUCKET_IMAGE
from tests.kubernetes.regions import VOLUME_BYTES
from tests.kubernetes.release import BUCKET, WAIT_S_MAX, Release, differing, write_objects

pytestmark = pytest.mark.timeout(1200)
_NAME: Final = "erasure"
_DELETING: Final = '{"spec": {"persistentVolumeClaimRetentionPolicy": {"whenDeleted": "Delete"}}}'


def _topology(data: str = "keep", replicas: int = 1) -> dict[str, Any]:
    values = {"persistence": {"size": "5Gi", "storageClass": _NAME}}
    pods = {"namespace": _NAME, "replicas": replicas, "values": values}
    return {
        "substrate": "kubernetes",
        "allow_plain_http": True,
        "image": RUCKET_IMAGE,
        "data": data,
        "start_timeout_s": WAIT_S_MAX,
        "settings": {"server": {"workers": 1}},
        "regions": [{"name": _NAME, "kubernetes": pods}],
    }


@pytest.fixture(scope="module")
def store(cluster: Cluster) -> Iterator[Release]:
    cluster.add_storage_class(_NAME, volumes_per_node=1, size_bytes=VOLUME_BYTES)
    yield Release(_NAME, RUCKET_IMAGE, [], _NAME, _NAME)
    cluster.kubectl("delete", "namespace", _NAME, "--ignore-not-found", "--wait=false")


@pytest.fixture(scope="module")
def project(tmp_path_factory: pytest.TempPathFactory) -> Project:
    return Project(tmp_path_factory.mktemp("stack"))


@pytest.fixture(scope="module")
def bodies(store: Release, project: Project) -> dict[str, bytes]:
    """Deploy the stack, and write objects that must survive all tests."""
    project.declare(_topology())
    project.run("up")
    with store.client_of_service() as client:
        client.create_bucket(Bucket=BUCKET)
        return write_objects(client, "first", 3)


@pytest.mark.usefixtures("bodies")
def test_down_refuses_drift_that_would_lose_the_volumes_or_their_secret(store, project) -> None:
    secret = store.get(f"secret/{_NAME}")["data"]

    store.kubectl("delete", f"secret/{_NAME}")
    assert f"Secret {_NAME} is missing" in project.run("down", expect=1).err
    store.kubectl("patch", f"statefulset/{_NAME}", "--patch", _DELETING)
    assert "its volumes would be erased" in project.run("down", expect=1).err

    project.run("up")
    assert store.get(f"secret/{_NAME}")["data"] == secret


@pytest.mark.usefixtures("bodies")
def test_down_keeps_a_claim_that_the_statefulset_still_owns(store, project) -> None:
    """A claim without a pod keeps its owner after the policy has changed to `Retain`."""
    uid = store.get(f"statefulset/{_NAME}")["metadata"]["uid"]
    owner = {"apiVersion": "apps/v1", "kind": "StatefulSet", "name": _NAME, "uid": uid}
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    metadata = {"name": f"data-{_NAME}-7", "ownerReferences": [owner]}
    claim = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata}
    run("kubectl", "-n", _NAME, "create", "-f", "-", text=json.dumps(claim | {"spec": spec}))

    assert "Erased" not in project.run("down").all

    assert "ownerReferences" not in store.get(f"pvc/data-{_NAME}-7")["metadata"]


@pytest.mark.usefixtures("bodies")
def test_up_refuses_a_cluster_on_kept_volumes_without_its_secret(project) -> None:
    project.declare(_topology(replicas=3))

    assert "has no cluster_secret" in project.run("up", expect=1).err


def test_a_destroy_without_consent_keeps_the_volumes_and_their_secret(
    store, project, bodies
) -> None:
    project.declare(_topology("delete"))
    project.run("up")
    secret = store.get(f"secret/{_NAME}")["data"]

    report = project.pulumi("destroy", "--yes", "--skip-preview", extra={CONSENT: ""}).all

    assert f"Kept the volumes of region {_NAME}" in report
    assert not store.kubectl("get", "statefulsets")
    assert "ownerReferences" not in store.get(f"pvc/data-{_NAME}-0")["metadata"]
    assert store.get(f"secret/{_NAME}")["data"] == secret
    project.run("up")
    with store.client_of_service() as client:
        assert differing(client, bodies) == []


def test_up_reinstalls_a_release_and_down_names_the_erased_claims(store, project, bodies) -> None:
    project.declare(_topology())
    project.run("up")
    store.helm("uninstall", _NAME, "--wait")
    project.declare(_topology("delete"))
    project.run("up")
    with store.client_of_service() as client:
        assert differing(client, bodies) == []

    report = project.run("down").all

    assert f"in namespace {_NAME}: data-{_NAME}-0." in report
    assert f"did not own them: data-{_NAME}-7." in report
