"""One region on a host and one in Kubernetes, by one stack file: `make kubernetes-test-all`."""

import json
import tempfile
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from ipaddress import ip_address, ip_network
from pathlib import Path
from typing import Final

import pytest

from rucket_platform.wait import wait_until
from tests.deploy.project import Project, create_bucket
from tests.hosts.deployment import machines_or_skip
from tests.hosts.machines import Machines
from tests.kubernetes.cluster import SERVICES, Cluster
from tests.kubernetes.commands import run, succeeds
from tests.kubernetes.images import RUCKET_IMAGE
from tests.kubernetes.regions import VOLUME_BYTES, service_of
from tests.kubernetes.release import BUCKET, WAIT_S_MAX, await_objects, s3_client, write_objects

_REGION: Final = "pods"
_LOAD_BALANCER: Final = str(ip_network(SERVICES)[-2])


@pytest.fixture
def machines(cluster: Cluster, tmp_path: Path) -> Iterator[Machines]:
    """One host, with a route to the pods and Services."""
    cluster.add_storage_class(_REGION, volumes_per_node=1, size_bytes=VOLUME_BYTES)
    with closing(machines_or_skip(tmp_path / "machines", 1)) as made:
        (address,) = made.addresses
        router = ip_network((ip_address(address), 24), strict=False)[1]
        made.run(address, f"ip route replace default via {router}")
        yield made


@pytest.fixture
def sockets() -> Iterator[str]:
    """A directory for those of SSH, whose paths have to be short."""
    with tempfile.TemporaryDirectory(dir="/tmp") as directory:
        yield directory


@pytest.mark.timeout(1500)
def test_a_host_and_pods_replicate(machines: Machines, sockets: str, tmp_path: Path) -> None:
    """The host reaches the pods at a load balancer, and `status` shows both ways."""
    pods = {
        "namespace": _REGION,
        "context": "local",
        "region_address": _LOAD_BALANCER,
        "values": {"persistence": {"size": "5Gi", "storageClass": _REGION}},
    }
    project = Project(tmp_path / "project")
    project.declare(
        {
            "substrate": "hosts",
            "allow_plain_http": True,
            "image": RUCKET_IMAGE,
            "replicate": True,
            "data": "delete",
            "start_timeout_s": WAIT_S_MAX,
            "settings": {"server": {"workers": 1}},
            "hosts": [{"name": "eu-a", "address": machines.addresses[0]}],
            "regions": [
                {"name": "eu", "nodes": [{"name": "eu-1", "host": "eu-a"}]},
                {"name": _REGION, "kubernetes": pods},
            ],
        }
    )
    shell = project.terminal({"RUCKET_SSH": machines.ssh, "XDG_RUNTIME_DIR": sockets})

    with ThreadPoolExecutor(1) as pool:
        provided = pool.submit(_provide_load_balancer)
        shell.type("make up")
        provided.result()

    outputs = json.loads(shell.type("make -s outputs SHOW_SECRETS=1").out)["regions"]
    keys = (outputs["eu"]["access_key_id"], outputs["eu"]["secret_access_key"])
    with (
        closing(s3_client(outputs["eu"]["endpoints"][0], *keys, region="eu")) as on_host,
        closing(s3_client(service_of(_REGION), *keys, region=_REGION)) as in_pods,
    ):
        create_bucket(on_host, BUCKET)
        await_objects(in_pods, write_objects(on_host, "host", 9))
        await_objects(on_host, write_objects(in_pods, "pods", 9))
    assert shell.type("make status").out.count("following") == 2
    shell.type("make down")


def _provide_load_balancer() -> None:
    """Do what the controller of a cloud does; kube-proxy then serves the address."""
    service = ("-n", _REGION, f"service/{_REGION}-region")
    wait_until(
        lambda: succeeds("kubectl", "get", *service), timeout_s=WAIT_S_MAX, description="a Service"
    )
    asked = run("kubectl", "get", *service, "-o=jsonpath={.spec.loadBalancerIP}")
    status = {"status": {"loadBalancer": {"ingress": [{"ip": asked}]}}}
    run("kubectl", "patch", *service, "--subresource=status", "--patch", json.dumps(status))
