"""A volume that is full, on a local Kubernetes: `make kubernetes-test-all`."""

import errno
import os
from pathlib import Path

import pytest

from tests.kubernetes.cluster import Cluster
from tests.kubernetes.release import BUCKET, Release, differing, write_objects


@pytest.mark.timeout(1200)
def test_a_pod_with_a_full_volume_serves_again_once_that_is_larger(
    cluster: Cluster, release: Release
) -> None:
    """The others serve meanwhile, and it gets what it has missed."""
    release.upgrade("persistence.size=5Gi")
    node = cluster.node(release.get("pod/store-1")["spec"]["nodeName"])
    volume = release.get("pvc/data-store-1")["spec"]["volumeName"]

    with release.client_of_service() as client:
        client.create_bucket(Bucket=BUCKET)
        bodies = write_objects(client, "before", 9)
        _fill(node.files_of(volume) / "ballast")
        bodies |= write_objects(client, "meanwhile", 30)
        release.wait_for("store-1", is_ready=False)
        assert differing(client, bodies) == []

    release.upgrade("persistence.size=6Gi", wait=False)
    assert release.get("pvc/data-store-1")["spec"]["resources"]["requests"]["storage"] == "6Gi"
    node.enlarge_disk(volume, 6 << 30)

    release.wait_for("store-1", is_ready=True)
    with release.client_of_pod("store-1") as client:
        bodies |= write_objects(client, "afterwards", 9)
        assert differing(client, bodies) == []


def _fill(ballast: Path) -> None:
    """Take all room that is left, without writing to it."""
    with ballast.open("wb") as file:
        size_bytes, step_bytes = 0, 1 << 30
        while step_bytes >= 4096:
            try:
                os.posix_fallocate(file.fileno(), size_bytes, step_bytes)
                size_bytes += step_bytes
            except OSError as error:
                if error.errno != errno.ENOSPC:
                    raise
                step_bytes //= 2
