"""A host whose podman or Docker brings Python. The tests follow one another on the same node."""

import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.deploy.project import create_bucket
from tests.hosts.deployment import Deployment, declared, is_one_store, wait_for_node
from tests.hosts.docker_service import start_docker
from tests.hosts.python_image import NAME, save_python


def _takes(*programs: str) -> pytest.MarkDecorator:
    missing = [one for one in programs if shutil.which(one) is None]
    return pytest.mark.skipif(bool(missing), reason=f"takes {', '.join(missing)}")


pytestmark = [pytest.mark.long, pytest.mark.timeout(900), _takes("podman", "crun")]
_BUCKET = "photos"


@pytest.fixture(scope="module")
def deployment(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Deployment]:
    """A region of one node on such a host, brought up."""
    with declared(tmp_path_factory.mktemp("hosts")) as made:
        made.machines.run(made.host["eu-1"], "rm -f /usr/bin/python3* /usr/local/bin/python3*")
        whole = made.topology()
        (region,) = whole["regions"]
        made.project.declare({**whole, "regions": [{**region, "nodes": region["nodes"][:1]}]})
        save_python(made.directory / "python.tar")
        made.terminal.type("export RUCKET_PYTHON_IMAGE=~/python.tar")
        made.terminal.type("make up")
        create_bucket(made.clients()[0], _BUCKET)
        yield made


def test_the_server_runs_in_a_container_after_a_power_cut_as_well(deployment: Deployment) -> None:
    """From the same release, and with the same service."""
    machines, terminal, address = deployment.machines, deployment.terminal, deployment.host["eu-1"]
    (client,) = deployment.clients()
    client.put_object(Bucket=_BUCKET, Key="cat.jpg", Body=bytes(100_000))

    machines.cut_power(address)
    machines.restart(address)

    wait_for_node(address)
    assert client.get_object(Bucket=_BUCKET, Key="cat.jpg")["Body"].read() == bytes(100_000)
    assert terminal.type(f"ssh -F FILE {address} podman ps").out.split()[-1] == "rucket"
    known = machines.run(address, "podman inspect rucket; ps ax")
    assert '"ReadonlyRootfs": true' in known
    assert deployment.outputs()["regions"]["eu"]["secret_access_key"] not in known
    assert "test is already up" in terminal.type("make up").out


def test_options_of_the_engine_reach_the_container(deployment: Deployment) -> None:
    """Those that `systemctl edit` gives the service."""
    address, options = deployment.host["eu-1"], "--name=rucket --volume=/backup:/backup"
    deployment.machines.run(address, "mkdir /backup")

    deployment.edit_unit(address, f'Environment="RUCKET_ENGINE_OPTIONS={options}"')
    deployment.terminal.type(f"ssh -F FILE {address} systemctl restart rucket")

    wait_for_node(address)
    assert "/backup:/backup" in deployment.machines.run(address, "podman inspect rucket")


@_takes("docker", "dockerd")
def test_a_newer_python_comes_with_a_newer_image(deployment: Deployment, tmp_path: Path) -> None:
    """One that the Docker of another machine has saved."""
    terminal, (address, other, _) = deployment.terminal, deployment.machines.addresses
    save_python(tmp_path / "newer.tar", {"Env": ["NEWER=yes", "PATH=/usr/bin"]})
    start_docker(deployment, other)
    terminal.type(f"ssh -F FILE {other} docker load < {tmp_path}/newer.tar")
    terminal.type(f"ssh -F FILE {other} docker save {NAME} > $RUCKET_PYTHON_IMAGE")

    terminal.type(f"ssh -F FILE {address} podman untag localhost/rucket-python")
    terminal.type("make up")
    terminal.type(f"ssh -F FILE {address} systemctl restart rucket")

    wait_for_node(address)
    assert "NEWER=yes" in deployment.machines.run(address, "podman inspect rucket")
    assert is_one_store(deployment.clients(), _BUCKET)


def test_nothing_but_the_image_is_left(deployment: Deployment) -> None:
    """Of a node whose data may go."""
    machines, address = deployment.machines, deployment.host["eu-1"]

    deployment.terminal.type("make down")

    assert machines.run(address, "podman ps --quiet; ls /etc/rucket /opt/rucket || true") == ""
    assert "localhost/rucket-python" in machines.run(address, "podman images")


@_takes("docker", "dockerd", "jq")
def test_docker_runs_the_server_as_podman_does(deployment: Deployment) -> None:
    """On another host, after the region before has gone; after a power cut as well."""
    machines, terminal, address = deployment.machines, deployment.terminal, deployment.host["eu-3"]
    machines.run(address, "rm -f /usr/bin/python3* /usr/local/bin/python3* /usr/bin/podman")
    start_docker(deployment, address)
    whole = deployment.topology()
    (region,) = whole["regions"]
    deployment.project.declare({**whole, "regions": [{**region, "nodes": region["nodes"][2:]}]})
    terminal.type("make up")
    (client,) = deployment.clients()
    create_bucket(client, _BUCKET)
    client.put_object(Bucket=_BUCKET, Key="cat.jpg", Body=bytes(100_000))

    machines.cut_power(address)
    machines.restart(address)

    wait_for_node(address)
    assert client.get_object(Bucket=_BUCKET, Key="cat.jpg")["Body"].read() == bytes(100_000)
    known = machines.run(address, "docker inspect rucket; ps ax")
    assert '"ReadonlyRootfs": true' in known
    assert deployment.outputs()["regions"]["eu"]["secret_access_key"] not in known
    terminal.type("make down")
    assert machines.run(address, "docker ps --quiet") == ""
    terminal.type(f"ssh -F FILE {address} docker rmi localhost/rucket-python")
