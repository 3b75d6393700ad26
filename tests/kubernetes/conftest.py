"""A Kubernetes, and a namespace in it for each test.

It is a local one under `tests.kubernetes.local`. That of kubectl's context is used only where
`IMAGE` says which image its pods run.
"""

import os
import secrets
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import pytest

from tests.kubernetes.cluster import Cluster
from tests.kubernetes.commands import run
from tests.kubernetes.images import RUCKET_IMAGE
from tests.kubernetes.local import PLACE
from tests.kubernetes.regions import VOLUME_BYTES
from tests.kubernetes.release import Release

_IMAGE: Final = os.environ.get("IMAGE", "")
_VALUES: Final = os.environ.get("VALUES", "")


@pytest.fixture(scope="module")
def cluster(_started_cluster: Cluster) -> Iterator[Cluster]:
    """The local Kubernetes. The disks of all test files together would not fit in memory."""
    yield _started_cluster
    _started_cluster.remove_unused_volumes()


@pytest.fixture(scope="session")
def _started_cluster() -> Iterator[Cluster]:
    if PLACE not in os.environ:
        pytest.skip("takes a local Kubernetes: `make kubernetes-test` without IMAGE")
    made = Cluster(Path(os.environ[PLACE]))
    try:
        try:
            made.start()
        except Exception:
            print(made.last_words())
            raise
        yield made
    finally:
        made.close()


@pytest.fixture
def release(request: pytest.FixtureRequest) -> Iterator[Release]:
    """A namespace that enforces the restricted Pod Security Standard, and goes after the test."""
    namespace = f"rucket-test-{secrets.token_hex(4)}"
    if _IMAGE:
        made = Release(namespace, _IMAGE, ["-f", _VALUES] if _VALUES else [])
    else:
        local: Cluster = request.getfixturevalue("cluster")
        local.add_storage_class(namespace, volumes_per_node=2, size_bytes=VOLUME_BYTES)
        values = f"persistence.storageClass={namespace},settings.server.workers=1"
        made = Release(namespace, RUCKET_IMAGE, ["--set", values])
    failed_before = request.session.testsfailed
    run("kubectl", "create", "namespace", namespace)
    try:
        label = "pod-security.kubernetes.io/enforce=restricted"
        run("kubectl", "label", "namespace", namespace, label)
        yield made
        if request.session.testsfailed > failed_before:
            print(made.last_words())
    finally:
        run("kubectl", "delete", "namespace", namespace, f"--wait={bool(_IMAGE)}")
