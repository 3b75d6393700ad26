"""`substrate: kubernetes` by the real engine, on a local Kubernetes: `make kubernetes-proof`."""

from contextlib import closing
from ipaddress import ip_network
from pathlib import Path
from typing import Any, Final

import pytest
from mypy_boto3_s3 import S3Client

from rucket_platform.wait import wait_until
from tests.deploy.project import Project, create_bucket
from tests.kubernetes.cluster import SERVICES, Cluster
from tests.kubernetes.commands import run
from tests.kubernetes.conftest import VOLUME_BYTES
from tests.kubernetes.images import RUCKET_IMAGE
from tests.kubernetes.release import BUCKET, PATIENCE_S, differing, s3_client, write_objects

COMMAND_TIMEOUT_S: Final = 900.0
STORAGE_CLASS: Final = "regions"


@pytest.mark.timeout(2400)
def test_two_regions_replicate_and_one_goes(cluster: Cluster, tmp_path: Path) -> None:
    """Each has what was written to the other, the last writes of the one that goes included."""
    cluster.add_storage_class(STORAGE_CLASS, volumes_per_node=2, size_bytes=VOLUME_BYTES)
    regions = [_region("eu", "eu-central-1", 50), _region("us", "us-east-1", 51)]
    stack = {"substrate": "kubernetes", "image": RUCKET_IMAGE, "data": "delete"}
    topology = {**stack, "start_timeout_s": 600, "replicate": True, "regions": regions}
    project = Project(tmp_path)
    project.declare(topology)

    project.run("up", timeout_s=COMMAND_TIMEOUT_S)

    assert "test is up already" in project.run("up", timeout_s=COMMAND_TIMEOUT_S).out
    outputs = project.regions()
    with closing(_client("eu", outputs)) as eu, closing(_client("us", outputs)) as us:
        create_bucket(eu, BUCKET)
        bodies = write_objects(eu, "eu", 9)
        _wait_for(us, bodies)
        bodies |= write_objects(us, "us", 9)
        _wait_for(eu, bodies)

        bodies |= write_objects(us, "last", 9)
        project.declare({**topology, "regions": regions[:1]})
        project.run("up", timeout_s=COMMAND_TIMEOUT_S)
        assert differing(eu, bodies) == []

    project.run("down", timeout_s=COMMAND_TIMEOUT_S)
    wait_until(
        lambda: not any(run("kubectl", "-n", name, "get", "pods,pvc") for name in ("eu", "us")),
        timeout_s=PATIENCE_S,
        what="pods and claims to be gone",
    )


def _region(name: str, s3_region: str, address: int) -> dict[str, Any]:
    pods = {
        "namespace": name,
        "replicas": 3,
        "region_address": str(ip_network(SERVICES)[address]),
        "values": {"persistence": {"size": "5Gi", "storageClass": STORAGE_CLASS}},
    }
    settings = {"server": {"workers": 1}}
    return {"name": name, "s3_region": s3_region, "kubernetes": pods, "settings": settings}


def _client(name: str, outputs: dict[str, dict[str, Any]]) -> S3Client:
    address = run("kubectl", "-n", name, "get", "service", name, "-o=jsonpath={.spec.clusterIP}")
    region = outputs[name]
    keys = (region["access_key_id"], region["secret_access_key"])
    return s3_client(f"http://{address}", *keys, region=region["s3_region"])


def _wait_for(client: S3Client, bodies: dict[str, bytes]) -> None:
    for key in bodies:
        client.get_waiter("object_exists").wait(
            Bucket=BUCKET, Key=key, WaiterConfig={"Delay": 1, "MaxAttempts": PATIENCE_S}
        )
    assert differing(client, bodies) == []
