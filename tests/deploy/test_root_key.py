"""The manual's procedure for rotating the root key, on a stack that has every kind of resource."""

import json
from contextlib import closing
from pathlib import Path

import pytest
from botocore.exceptions import ClientError

from rucket_platform.clients.connection import Connection
from rucket_platform.clients.s3 import s3_client
from rucket_platform.wait import wait_until
from tests.deploy.project import region
from tests.support.server import free_ports

POLICY = {
    "Version": "2012-10-17",
    "Statement": [{"Effect": "Allow", "Action": "s3:*", "Resource": "*"}],
}


@pytest.mark.long
def test_a_key_that_one_region_declares_is_rotated_in_all_regions(project):
    endpoint_port, prometheus_port, grafana_port, *geo_ports = free_ports(5)
    shared = {"buckets": [{"name": "photos"}], "users": [{"name": "alice"}]}
    eu, us = region("eu", **shared), region("us", **shared)
    eu["users"] = [*eu["users"], {"name": "dana", "iam": True, "policies": ["all"]}]
    eu["policies"] = [{"name": "all", "document": POLICY}]
    eu["groups"] = [{"name": "team", "members": ["dana"]}]
    for declared, port in zip((eu, us), geo_ports, strict=True):
        declared["nodes"][0]["geo_port"] = port
    services = {
        "endpoint": {"port": endpoint_port},
        "monitoring": {"port": prometheus_port, "grafana_port": grafana_port},
    }
    project.declare({"replicate": True, "tls": {}, **services, "regions": [eu, us]})
    terminal = project.terminal()
    terminal.type("make up")
    before = project.regions()

    terminal.type('eval "$(make -s env)"; cd infra')
    terminal.type(
        "pulumi config set --path 'rucket:topology.regions[0].credentials.access_key_id' root-2"
    )
    terminal.type(
        "pulumi config set --secret --path "
        "'rucket:topology.regions[0].credentials.secret_access_key' \"$(openssl rand -hex 20)\""
    )
    terminal.type("cd ..; make up")

    after = project.regions()
    ca_file = json.loads(project.run("outputs").out)["authority_file"]
    for name in ("eu", "us"):
        assert after[name]["access_key_id"] == "root-2"
        assert after[name]["users"] == before[name]["users"]
        with _client(before[name], ca_file) as old, pytest.raises(ClientError, match="InvalidAcc"):
            old.list_buckets()
    with _client(after["eu"], ca_file) as in_eu, _client(after["us"], ca_file) as in_us:
        in_us.put_object(Bucket="photos", Key="new", Body=b"")
        wait_until(
            lambda: in_eu.list_objects_v2(Bucket="photos")["KeyCount"] == 1,
            timeout_s=120,
            description="the regions to replicate with the new key",
        )
    assert "is up to date" in project.run("preview").out


def _client(outputs, ca_file):
    connection = Connection(
        outputs["endpoints"][0],
        outputs["s3_region"],
        outputs["access_key_id"],
        outputs["secret_access_key"],
        authority=Path(ca_file).read_text(),
    )
    return closing(s3_client(connection))


@pytest.mark.slow
def test_a_key_that_one_region_declares_after_down_replaces_the_key_of_all_regions(project):
    eu, us = region("eu"), region("us")
    for declared, port in zip((eu, us), free_ports(2), strict=True):
        declared["nodes"][0]["geo_port"] = port
    topology = {"replicate": True, "data": "keep", "regions": [eu, us]}
    project.declare(topology)
    terminal = project.terminal()
    terminal.type("make up")
    before = project.regions()["eu"]
    assert "is up to date" in project.run("preview").out
    terminal.type("make down")

    us["credentials"] = {"access_key_id": "root-2", "secret_access_key": "0123abcdef" * 4}
    project.declare(topology)
    terminal.type("make up")

    after = project.regions()
    assert [after[name]["access_key_id"] for name in ("eu", "us")] == ["root-2", "root-2"]
    keys = before["access_key_id"], before["secret_access_key"]
    old = Connection(after["eu"]["endpoints"][0], after["eu"]["s3_region"], *keys)
    with closing(s3_client(old)) as client, pytest.raises(ClientError, match="InvalidAcc"):
        client.list_buckets()
    assert "is up to date" in project.run("preview").out
