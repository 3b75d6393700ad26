"""A typed Pulumi program with the real engine: two regions, a node's settings and an IAM user."""

import json

import pytest
from botocore.exceptions import ClientError

from rucket_platform.wait import wait_until
from tests.deploy.project import STACK, s3_client
from tests.support.server import free_ports

PROGRAM = """
import pulumi
from rucket_platform import Bucket, Node, Region, Stack, User, deploy

def node(port, metrics_port, geo_port, **more):
    return Node(name="a", port=port, metrics_port=metrics_port, geo_port=geo_port, **more)

ports = {ports}
read = {{"Effect": "Allow", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::photos/*"}}
eu = Region(
    name="eu",
    nodes=[node(*ports[:3], settings={{"logging": {{"level": "warning"}}}})],
    buckets=[Bucket(name="photos")],
    users=[User(name="viewer", policy={{"Version": "2012-10-17", "Statement": [read]}})],
)
us = Region(name="us", nodes=[node(*ports[3:])])
outputs = deploy(Stack(regions=[eu, us], replicate=True, data="delete")).outputs
viewer = outputs.apply(lambda found: found["regions"]["eu"]["users"]["viewer"])
pulumi.export("key", viewer["access_keys"][-1])
"""


def test_a_typed_program_deploys_two_regions_with_a_restricted_user(project):
    (project.infra / "__main__.py").write_text(PROGRAM.format(ports=list(free_ports(6))))
    (project.infra / f"Pulumi.{STACK}.yaml").write_text("config: {}\n")

    project.pulumi("up", "--yes", "--skip-preview")

    regions = json.loads(project.pulumi("stack", "output", "regions", "--show-secrets", "-j").out)
    (key,) = regions["eu"]["users"]["viewer"]["access_keys"]
    assert json.loads(project.pulumi("stack", "output", "key", "--show-secrets", "-j").out) == key
    s3_client(regions["eu"]).put_object(Bucket="photos", Key="a", Body=b"1")
    viewer = s3_client(regions["us"] | key)

    def is_replicated():
        try:
            return viewer.get_object(Bucket="photos", Key="a")["Body"].read() == b"1"
        except ClientError:
            return False

    wait_until(
        is_replicated, timeout_s=120, description="the user and the object in the other region"
    )
    with pytest.raises(ClientError, match="AccessDenied"):
        viewer.put_object(Bucket="photos", Key="b", Body=b"2")
    assert project.settings("eu", "a")["logging"] == {"level": "warning"}
    assert "logging" not in project.settings("us", "a")
    state = project.state / "pulumi/state/.pulumi/stacks/rucket" / f"{STACK}.json"
    assert key["secret_access_key"] not in state.read_text()
    project.pulumi("preview", "--expect-no-changes")
