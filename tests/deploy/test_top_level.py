"""Removing a region from a stack that declares its buckets and users at the top level."""

import socket

import pytest

from rucket_platform.wait import wait_until
from tests.deploy.project import LOOPBACK, region, s3_client
from tests.support.server import free_ports

pytestmark = pytest.mark.slow

_STATEMENT = {"Effect": "Allow", "Action": "s3:*", "Resource": "*"}
_APP = {"name": "app", "policy": {"Version": "2012-10-17", "Statement": [_STATEMENT]}}
_PHOTOS = {"name": "photos", "force_destroy": True}


def _write_and_wait_for_us(outputs):
    s3_client(outputs["eu"]).put_object(Bucket="photos", Key="cat.jpg", Body=b"miaow")
    in_us = s3_client(outputs["us"])
    wait_until(
        lambda: in_us.list_objects_v2(Bucket="photos")["KeyCount"] == 1,
        timeout_s=120,
        description="the object to arrive",
    )


def _read(client):
    return client.get_object(Bucket="photos", Key="cat.jpg")["Body"].read()


def _replicating(name):
    declared = region(name)
    (declared["nodes"][0]["geo_port"],) = free_ports(1)
    return declared


def test_a_moved_declaration_changes_nothing_and_outlives_its_first_region(project):
    eu, us = region("eu"), region("us")
    nested = {
        "buckets": [_PHOTOS | {"copies": {"regions": ["us"], "direction": "both"}}],
        "users": [_APP | {"regions": ["us"]}],
    }

    def declare(*regions):
        listed = {"regions": [one["name"] for one in regions]}
        buckets = [_PHOTOS | listed | {"versioning": "Enabled"}]
        project.declare({"regions": list(regions), "buckets": buckets, "users": [_APP | listed]})

    project.declare({"regions": [eu | nested, us]})
    project.run("up")
    outputs = project.regions()
    _write_and_wait_for_us(outputs)

    declare(eu, us)
    assert "is up to date" in project.run("preview").out
    declare(us)
    project.run("up", extra={"RUCKET_LOST_REGIONS": "eu"})

    app = s3_client(outputs["us"], *outputs["us"]["users"]["app"])
    assert _read(app) == b"miaow"
    assert app.get_bucket_versioning(Bucket="photos")["Status"] == "Enabled"


def test_the_first_replicating_region_can_leave_after_failed_edits(project):
    eu, us, ap = map(_replicating, ("eu", "us", "ap"))

    def declare(*regions):
        contents = {"buckets": [_PHOTOS], "users": [_APP]}
        project.declare({"replicate": True, "regions": list(regions), **contents})

    declare(eu, us)
    project.run("up")
    outputs = project.regions()
    _write_and_wait_for_us(outputs)

    project.declare({"regions": [region("ap")]})
    assert "RUCKET_LOST_REGIONS='eu us'" in project.pulumi("preview", expect=1).all
    declare(eu, us, ap)
    with socket.create_server((LOOPBACK, ap["nodes"][0]["metrics_port"])):
        project.run("up", expect=1)
    declare(eu, us)
    project.run("up")
    declare(us)
    project.run("up")

    assert _read(s3_client(outputs["us"], *outputs["eu"]["users"]["app"])) == b"miaow"
    assert project.regions()["us"]["users"] == outputs["eu"]["users"]
