"""Installed releases get more volumes, on a local Kubernetes: `make kubernetes-test-all`."""

import subprocess
from pathlib import Path
from typing import Final

import pytest

from tests.deploy.project import REPOSITORY
from tests.kubernetes.commands import run
from tests.kubernetes.images import RUCKET_IMAGE
from tests.kubernetes.release import BUCKET, Release, write_objects
from tests.support.terminal import Terminal

RELEASED: Final = "503679c"
_CHART: Final = "infra/charts/rucket"
_DEVICE: Final = "persistence.devices[0].name=disk1,persistence.devices[0].size=5Gi"


@pytest.mark.long
@pytest.mark.timeout(1800)
def test_a_released_installation_keeps_its_claims_and_gets_more(
    release: Release, tmp_path: Path
) -> None:
    """Growing in the same upgrade is refused, and so is removing a volume that holds data."""
    archive = ["git", "-C", REPOSITORY, "archive", "-o", tmp_path / "chart.tar", RELEASED, _CHART]
    if subprocess.run(archive, capture_output=True, check=False).returncode:
        pytest.skip(f"the checkout lacks commit {RELEASED}")
    run("tar", "-C", tmp_path, "-xf", tmp_path / "chart.tar")
    repository, _, tag = RUCKET_IMAGE.rpartition(":")
    release.helm(
        *("install", "store", str(tmp_path / _CHART), "--wait", "--timeout=10m"),
        f"--set=image.repository={repository},image.tag={tag},fullnameOverride=store",
        f"--set=persistence.storageClass={release.namespace},persistence.size=5120Mi",
        "--set=settings.server.workers=1",
    )
    with release.client_of_service() as client:
        client.create_bucket(Bucket=BUCKET)
        bodies = write_objects(client, "before", 6)
    claims = _claims(release)

    with pytest.raises(AssertionError, match="Upgrade with 3 replicas first"):
        release.upgrade("persistence.size=5Gi", "replicaCount=5", "tls.enabled=true")
    release.share_machines()  # The released chart may have put two pods on one machine.
    values = ("tls.enabled=true", "persistence.size=5120Mi", "nodeSettings.1.cluster.weight=2")
    release.upgrade(*values, _DEVICE, "persistence.weight=0")

    assert claims < _claims(release)
    assert [node["weight"] for node in release.request("list-nodes")["nodes"]] == [1, 2, 1]
    with release.client_of_service() as client:
        bodies |= write_objects(client, "after", 6)
    release.check("store-2", bodies)
    shell = Terminal(REPOSITORY, examples={"storage": release.namespace, "store-rucket": "store"})
    stored = shell.type("kubectl -n storage exec store-rucket-0 -- rucket admin device list").out
    assert "/devices/disk1/rucket" in stored

    with pytest.raises(AssertionError, match="store-enlarge-volumes"):
        release.upgrade(*values)
    assert "disk1 of pod store-0 has not been drained" in release.kubectl(
        "logs", "job/store-enlarge-volumes"
    )
    with pytest.raises(AssertionError, match="cannot shrink"):
        release.upgrade("persistence.size=4Gi", _DEVICE)
    assert (
        "leader"
        in shell.type("kubectl -n storage exec store-rucket-0 -- rucket cluster status").out
    )


@pytest.mark.long
@pytest.mark.timeout(900)
def test_a_single_server_gets_a_second_volume(release: Release) -> None:
    values = ("replicaCount=1", "persistence.size=5Gi")
    release.upgrade(*values)
    with release.client_of_service() as client:
        client.create_bucket(Bucket=BUCKET)
        bodies = write_objects(client, "before", 3)
    claims = _claims(release)

    release.upgrade(*values, _DEVICE)

    assert claims < _claims(release)
    release.check("store-0", bodies)
    devices = release.kubectl("exec", "store-0", "--", "rucket", "admin", "device", "list")
    assert "/devices/disk1/rucket" in devices


def _claims(release: Release) -> set[str]:
    return set(release.kubectl("get", "pvc", "-o=jsonpath={..metadata.uid}").split())
