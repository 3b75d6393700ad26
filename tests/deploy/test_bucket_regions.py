"""Copies and multi-region bucket settings, with the real engine."""

import json
import sys
from contextlib import ExitStack, closing

import pytest
from botocore.exceptions import ClientError

from rucket_platform.clients.admin import AdminClient
from rucket_platform.clients.connection import Connection
from rucket_platform.clients.s3 import s3_client
from tests.deploy.project import STACK, on_every_substrate, region, region_of_three
from tests.support.polling import wait_until
from tests.support.server import free_ports

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1800)]
POLICY = {
    "Version": "2012-10-17",
    "Statement": [{"Effect": "Allow", "Action": "s3:*", "Resource": "arn:aws:s3:::photos/*"}],
}


def outputs_of(project):
    return json.loads(project.pulumi("stack", "output", "--show-secrets", "-j").out)["regions"]


def connection(outputs, user=None):
    key = outputs["users"][user]["access_keys"][0] if user else outputs
    return Connection(
        outputs["endpoints"][-1],
        outputs["s3_region"],
        key["access_key_id"],
        key["secret_access_key"],
        authority=outputs.get("authority"),
    )


@pytest.fixture
def client():
    with ExitStack() as stack:
        yield lambda *args: stack.enter_context(closing(s3_client(connection(*args))))


def copy(source, destination, key, **options):
    source.put_object(Bucket="photos", Key=key, Body=b"data", **options)
    return wait_until(
        lambda: destination.head_object(Bucket="photos", Key=key), key, retry_on=(ClientError,)
    )


def verify(project, *names):
    only = " ".join(f"--only '{name}'" for name in names)
    project.terminal().type(
        f"{sys.executable} -m rucket_platform.ctl verify --stack {STACK} {only} --report report",
        timeout_s=600,
    )
    return (project.directory / "report/results.json").read_text()


def test_clusters_copy_encrypted_objects_over_tls_in_both_directions(project, client):
    buckets = [{"name": "photos", "copies": {"regions": ["us", "ap"], "direction": "both"}}]
    users = [{"name": "app", "policy": POLICY, "regions": ["us", "ap"]}]
    regions = [region("eu", buckets=buckets, users=users), region_of_three("us"), region("ap")]
    settings = {"storage.encryption": {"master_key": "5e" * 32}}
    project.declare({"regions": regions, "tls": {}, "settings": settings, "start_timeout_s": 180})

    project.run("up")

    project.pulumi("up", "--yes", "--skip-preview", "--expect-no-changes")
    assert "A new object reached ap, eu intact" in verify(
        project, "Replication", "Declared settings"
    )
    state = (project.state / f"pulumi/state/.pulumi/stacks/rucket/{STACK}.json").read_text()
    assert project.settings("eu", "eu-1")["replication"]["targets"][0]["secret_key"] not in state
    outputs = outputs_of(project)
    eu, us = (client(outputs[name], "app") for name in ("eu", "us"))
    project.kill_node("us", "us-1")
    assert copy(eu, us, "east", ServerSideEncryption="AES256")["ServerSideEncryption"] == "AES256"
    assert copy(us, eu, "west")["ReplicationStatus"] == "REPLICA"


@on_every_substrate
def test_a_copy_survives_a_new_key_and_its_removal_from_the_list(project, client):
    copies = {"regions": ["us"]}
    regions = [region("eu", buckets=[{"name": "photos", "copies": copies}]), region("us")]

    def up(**options):
        project.declare({"regions": regions})
        return project.run("up", **options)

    up()
    outputs = outputs_of(project)
    eu, us = client(outputs["eu"]), client(outputs["us"])
    (old,) = project.settings("eu", "eu-1")["replication"]["targets"]
    copies["key_version"] = 2
    up()

    (new,) = project.settings("eu", "eu-1")["replication"]["targets"]
    assert new["secret_key"] != old["secret_key"]
    copy(eu, us, "rotated")

    project.run("down")
    up()
    copy(eu, us, "redeployed")

    copies["regions"] = []
    assert "bucket photos is not empty" in up(expect=1).all
    regions[1]["buckets"] = [{"name": "photos", "versioning": "Enabled"}]
    up()

    assert us.list_objects_v2(Bucket="photos")["KeyCount"] == 2
    assert AdminClient(connection(outputs["us"])).find_service_key(old["access_key"]) is None
    with pytest.raises(ClientError, match="ReplicationConfigurationNotFound"):
        eu.get_bucket_replication(Bucket="photos")


def test_a_global_bucket_applies_everywhere_and_keeps_its_failover(project):
    bucket = {"name": "state", "consistency": "Global", "home": "eu", "logging": {}}
    regions = [region("eu", buckets=[bucket]), region("us")]
    for one, port in zip(regions, free_ports(2), strict=True):
        one["nodes"][0]["geo_port"] = port
    topology = {"regions": regions, "replicate": True, "tls": {}}
    project.declare(topology)

    project.run("up")

    us = AdminClient(connection(outputs_of(project)["us"]))
    assert us.placement("state")["consistency"] == "Global"
    project.pulumi("preview", "--expect-no-changes")

    project.kill_node("eu", "eu-1")
    us.change_placement("state", {"home_region": "us", "consistency": "Regional"})
    project.run("up")  # The bucket cannot be checked until its region has been repaired.

    assert "could undo a failover" in project.run("preview").all
    assert "could undo a failover" in project.run("up", expect=1).all

    bucket["home"] = "us"
    project.declare(topology)
    project.run("up")

    assert {"home_region": "us", "consistency": "Global"}.items() <= us.placement("state").items()
    assert verify(project, "Declared settings").count("has its declared settings") >= 2
    project.run("down")
