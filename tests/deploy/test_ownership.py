"""A deployment's identity and keys with the real engine, including an upgrade from a release."""

import json
import shutil

import pytest
from botocore.exceptions import ClientError

from rucket_platform.clients.admin import AdminClient
from rucket_platform.clients.connection import Connection
from tests.deploy.project import STACK, region, released_code, s3_client
from tests.support.server import free_ports

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]

RELEASED = "483398b"
USERS = [{"name": "alice"}, {"name": "app", "iam": True}]
PROGRAM = """
import pulumi
from rucket_platform import Stack, deploy

parent_type = {parent_type!r}
parent = parent_type and pulumi.ComponentResource(parent_type, "storage")
deploy(Stack(**{stack!r}), opts=pulumi.ResourceOptions(parent=parent))
"""


def admin(outputs):
    keys = (outputs[name] for name in ("s3_region", "access_key_id", "secret_access_key"))
    return AdminClient(Connection(outputs["endpoints"][0], *keys))


def assert_revoked(outputs, key):
    with pytest.raises(ClientError, match="InvalidAccessKeyId"):
        s3_client(outputs, key).list_buckets()


def test_a_released_stack_of_two_regions_keeps_its_nodes_and_keys(project, tmp_path):
    alice = {"name": "alice", "access_keys": 2}
    eu = region("eu", buckets=[{"name": "photos"}], users=[alice, USERS[1]])
    us = region("us", users=[USERS[0]])
    eu["nodes"][0]["geo_port"], us["nodes"][0]["geo_port"] = free_ports(2)
    project.declare({"replicate": True, "regions": [eu, us]})
    project.run("up", extra=released_code(tmp_path / "released", RELEASED))
    before, old_pid = project.regions(), project.pid("eu", "eu-1")
    s3_client(before["eu"]).put_object(Bucket="photos", Key="a", Body=b"1")
    node_ids = [admin(outputs).info().node_id for outputs in before.values()]
    assert not list(project.state.rglob("rucket-deployment.json"))

    upgrade = project.run("up")

    assert "removed" not in upgrade.err
    assert project.regions() == before
    assert project.pid("eu", "eu-1") != old_pid
    assert [admin(outputs).info().node_id for outputs in before.values()] == node_ids
    claims = [json.loads(one.read_text()) for one in project.state.rglob("rucket-deployment.json")]
    assert [claim["deployment"] for claim in claims] == [claims[0]["deployment"]] * 4

    revoked, kept = before["eu"]["users"]["alice"]
    admin(before["eu"]).delete_access_key("alice", revoked["access_key_id"])
    project.run("down")
    project.run("up")

    after = project.regions()
    assert after["eu"]["users"]["alice"][0] == after["us"]["users"]["alice"][0] == kept
    assert after["eu"]["users"]["app"] == before["eu"]["users"]["app"]
    assert_revoked(after["eu"], revoked)
    assert s3_client(before["eu"]).get_object(Bucket="photos", Key="a")["Body"].read() == b"1"


def test_a_new_parent_and_a_refused_rename_change_nothing(project):
    stack = {"data": "delete", "tls": {}, "regions": [region("eu", users=USERS[:1])]}
    (project.infra / f"Pulumi.{STACK}.yaml").write_text("config: {}\n")

    def deploy(parent_type):
        program = PROGRAM.format(parent_type=parent_type, stack=stack)
        (project.infra / "__main__.py").write_text(program)
        project.pulumi("up", "--yes", "--skip-preview")
        outputs = project.pulumi("stack", "output", "--show-secrets", "--json").out
        return json.loads(outputs), project.pid("eu", "eu-1")

    before = deploy(None)
    assert deploy("acme:index:Storage") == before

    project.pulumi("stack", "rename", "renamed")
    refused = project.pulumi("up", "--yes", "--skip-preview", "--stack", "renamed", expect=1)
    project.pulumi("stack", "rename", STACK, "--stack", "renamed")

    assert f"pulumi stack rename {STACK}" in refused.all
    assert "Traceback" not in refused.all
    assert deploy(None) == before
    project.pulumi("preview", "--expect-no-changes")


def test_a_region_whose_data_has_vanished_is_recreated_only_on_request(project):
    project.declare({"data": "delete", "regions": [region("eu", buckets=[{"name": "photos"}])]})
    stack_file = project.infra / f"Pulumi.{STACK}.yaml"
    declared = stack_file.stat().st_mtime_ns
    project.run("up")
    project.kill_node("eu", "eu-1")
    shutil.rmtree(project.node_directory("eu", "eu-1"))

    refused = project.run("up", expect=1)
    project.run("up", extra={"RUCKET_LOST_REGIONS": "eu"})

    assert "The data of region eu has vanished" in refused.err
    project.s3("eu").head_bucket(Bucket="photos")
    project.run("down")
    assert not (project.state / STACK / "eu").exists()
    assert stack_file.stat().st_mtime_ns == declared


@pytest.mark.long
@pytest.mark.parametrize("parent_type", [None, "acme:index:Storage"])
def test_a_stack_that_a_release_blocked_after_a_refactoring_recovers(
    project, tmp_path, parent_type
):
    eu = region("eu", buckets=[{"name": "photos", "force_destroy": True}])
    stack, released = (
        {"data": "delete", "regions": [eu]},
        released_code(tmp_path / "released", RELEASED),
    )
    (project.infra / f"Pulumi.{STACK}.yaml").write_text("config: {}\n")

    def deploy(parent, **options):
        (project.infra / "__main__.py").write_text(PROGRAM.format(parent_type=parent, stack=stack))
        return project.run("up", **options)

    deploy(None, extra=released)
    client = project.s3("eu")
    client.put_object(Bucket="photos", Key="a", Body=b"1")
    deploy("acme:index:Storage", extra=released, expect=1)

    deploy(parent_type)

    assert "already up" in deploy(parent_type).out
    assert client.get_object(Bucket="photos", Key="a")["Body"].read() == b"1"
