"""`up` and `down` after drift and after interrupted Helm commands: `make kubernetes-test-all`.

The tests run in order on one stack with a single pod.
"""

import json
import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from typing import Any, Final

import pytest

from rucket_platform.substrates.helm_releases import CHART
from rucket_platform.wait import wait_until
from tests.deploy.project import Project
from tests.kubernetes.cluster import Cluster
from tests.kubernetes.images import RUCKET_IMAGE
from tests.kubernetes.regions import VOLUME_BYTES
from tests.kubernetes.release import BUCKET, WAIT_S_MAX, Release, differing, write_objects
from tests.support.terminal import Terminal

pytestmark = pytest.mark.timeout(1200)
_NAME: Final = "recovery"
_UPGRADE: Final = ("upgrade", _NAME, str(CHART), "--reset-then-reuse-values")
_MISSING_IMAGE: Final = "--set=image.tag=missing"


def _topology(data: str = "keep") -> dict[str, Any]:
    values = {
        # Kubernetes rewrites these quantities, which must not count as drift.
        "persistence": {"size": "5120Mi", "storageClass": _NAME},
        "resources": {"requests": {"cpu": 0.1}},
    }
    return {
        "substrate": "kubernetes",
        "allow_plain_http": True,
        "image": RUCKET_IMAGE,
        "data": data,
        "start_timeout_s": WAIT_S_MAX,
        "settings": {"server": {"workers": 1}},
        "regions": [
            {"name": _NAME, "kubernetes": {"namespace": _NAME, "replicas": 1, "values": values}}
        ],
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
def shell(project: Project) -> Terminal:
    return project.terminal()


@pytest.fixture(scope="module")
def bodies(store: Release, project: Project, shell: Terminal) -> dict[str, bytes]:
    """Deploy the stack, and write objects that must survive all tests."""
    project.declare(_topology())
    shell.type("make up")
    with store.client_of_service() as client:
        client.create_bucket(Bucket=BUCKET)
        return write_objects(client, "first", 3)


def test_up_restores_objects_that_were_changed_or_deleted(store, shell, bodies) -> None:
    assert "is up to date" in shell.type("make preview").out
    patch = '{"spec": {"persistentVolumeClaimRetentionPolicy": {"whenDeleted": "Delete"}}}'
    store.kubectl("patch", f"statefulset/{_NAME}", "--patch", patch)
    store.kubectl("patch", f"configmap/{_NAME}", "--patch", '{"data": {"rucket.toml": "?"}}')
    store.kubectl("delete", f"service/{_NAME}", f"pod/{_NAME}-0")
    wait_until(
        lambda: "rucket.toml" in store.kubectl("get", "pods", "-o=jsonpath={..terminated.message}"),
        timeout_s=WAIT_S_MAX,
        description="the new pod to reject its settings",
    )

    assert f"Service {_NAME} is missing" in shell.type("make status", expect=2).out
    repaired = shell.type("make up").all

    assert f"StatefulSet {_NAME} was changed" in repaired
    assert f"ConfigMap {_NAME} was changed" in repaired
    _assert_healthy(store, shell, bodies)


def test_up_waits_for_a_helm_command_that_is_still_running(store, shell, bodies) -> None:
    with (
        _pending(store, *_UPGRADE, _MISSING_IMAGE, "--timeout=50s") as (helm, revision),
        ThreadPoolExecutor(1) as pool,
    ):
        up = pool.submit(shell.type, "make up")
        helm.wait()
        assert "waiting for Helm to finish" in up.result().all

    assert "interrupted" not in _history(store)[revision - 1]["description"]
    _assert_healthy(store, shell, bodies)


@pytest.mark.parametrize(
    "command", [(*_UPGRADE, "--set=podLabels.manual=yes"), ("rollback", _NAME)], ids=lambda c: c[0]
)
def test_up_continues_after_a_killed_helm_command(store, shell, bodies, command) -> None:
    with _pending(store, *command) as (helm, revision):
        helm.kill()

    assert f"marked the interrupted revision {revision} (pending-" in shell.type("make up").all

    _assert_healthy(store, shell, bodies)


def test_volumes_are_erased_only_if_the_state_the_file_and_helm_agree(
    store, project, shell, bodies
) -> None:
    store.helm(*_UPGRADE, "--set=persistence.whenDeleted=Delete")
    assert "Erased" not in shell.type("make down").all
    project.declare(_topology("delete"))
    shell.type("make up")
    project.declare(_topology("keep"))
    assert "Erased" not in shell.type("make down").all
    project.declare(_topology("delete"))
    shell.type("make up")
    _assert_healthy(store, shell, bodies)

    assert f"Erased the volumes of region {_NAME}" in shell.type("make down").all
    wait_until(
        lambda: not store.kubectl("get", "pvc,secrets"),
        timeout_s=WAIT_S_MAX,
        description="the claim and the Secrets to be deleted",
    )


@contextmanager
def _pending(store: Release, *command: str) -> Iterator[tuple[subprocess.Popen[bytes], int]]:
    """Start Helm, and yield its process and revision once the revision is pending."""
    line = [store.helm_program, *command, "--wait", "-n", _NAME]
    with subprocess.Popen(line, stdout=subprocess.DEVNULL) as helm:
        try:
            wait_until(
                lambda: _history(store)[-1]["status"].startswith("pending-"),
                timeout_s=WAIT_S_MAX,
                description="a pending revision",
            )
            yield helm, _history(store)[-1]["revision"]
        finally:
            helm.kill()


def _history(store: Release) -> list[dict[str, Any]]:
    return list(json.loads(store.helm("history", _NAME, "--output=json")))


def _assert_healthy(store: Release, shell: Terminal, bodies: dict[str, bytes]) -> None:
    assert "is up to date" in shell.type("make preview").out
    with store.client_of_service() as client:
        assert differing(client, bodies) == []
