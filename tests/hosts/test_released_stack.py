"""A host and a Pulumi state that release 0.7.0 has deployed."""

import subprocess

import pytest

from rucket_platform.resources import product_version
from tests.deploy.project import create_bucket
from tests.hosts.deployment import declared
from tests.support.paths import REPOSITORY

_RELEASED = "8492525"


@pytest.mark.slow
@pytest.mark.timeout(1500)
def test_the_new_provider_upgrades_a_host_and_can_roll_it_back(tmp_path):
    code = tmp_path / "released"
    code.mkdir()
    archive = subprocess.check_output(["git", "-C", REPOSITORY, "archive", _RELEASED])
    subprocess.run(["tar", "-xC", code], input=archive, check=True)

    with declared(tmp_path, 1) as deployment:
        terminal, (address,) = deployment.terminal, deployment.host.values()

        def version():
            return deployment.machines.run(address, "rucket --version").split()[-1]

        released = deployment.topology()
        del released["allow_plain_http"]
        deployment.project.declare(released)
        terminal.type(f"PYTHONPATH={code}:{code}/platform make up")
        (client,) = deployment.clients()
        create_bucket(client, "kept")
        client.put_object(Bucket="kept", Key="a", Body=b"1")
        assert version() == "0.7.0"

        deployment.project.declare(deployment.topology())
        terminal.type("make up")

        assert version() == product_version()
        assert client.get_object(Bucket="kept", Key="a")["Body"].read() == b"1"
        assert "already up" in terminal.type("make up").out

        terminal.type("make rollback")

        assert version() == "0.7.0"
        assert client.get_object(Bucket="kept", Key="a")["Body"].read() == b"1"
