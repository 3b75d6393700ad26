"""Two projects with the same names and separate states deploy to one host."""

import pytest

from tests.deploy.project import s3_client
from tests.hosts.deployment import FAILED, declared

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1200)]
DATA = "/var/lib/rucket/data"


def test_a_second_project_gets_a_host_only_by_adoption(tmp_path):
    with declared(tmp_path, machine_count=1) as deployment:
        topology = deployment.topology(data="keep", endpoint={"port": 9008, "hosts": ["host-eu-1"]})
        topology["regions"][0] |= {"buckets": [{"name": "photos"}], "users": [{"name": "alice"}]}
        colleague, stranger = deployment.colleague("colleague"), deployment.colleague("stranger")
        deployment.project.declare(topology)
        colleague.declare(topology)
        stranger.declare(topology | {"data": "delete"})
        first, second = deployment.terminal, deployment.terminal_of(stranger)
        second.type("unset RUCKET_BACKEND_URL RUCKET_PASSPHRASE_FILE")
        first.type("make up")
        before, address = deployment.outputs(), deployment.host["eu-1"]
        client = s3_client(before["regions"]["eu"])
        client.put_object(Bucket="photos", Key="a", Body=b"1")

        assert "belongs to another deployment" in second.type("make up", expect=FAILED).all
        second.type("make down")
        first.type("make down")
        deployment.terminal_of(colleague).type("make up")
        assert deployment.outputs() == before

        second.type("RUCKET_ADOPT_REGIONS=eu make up")
        assert "left unchanged" in first.type("make down").all
        assert client.get_object(Bucket="photos", Key="a")["Body"].read() == b"1"

        deployment.machines.run(address, f"touch {DATA}/notes.txt")
        second.type("make down")
        left = deployment.machines.run(
            address, f"ls -A {DATA}; find /etc -maxdepth 1 -name 'rucket*'"
        )
        assert left.split() == ["notes.txt"]
