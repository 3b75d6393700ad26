"""The AWS program refuses to replace all instances of a region, whatever `data` says."""

import pytest

from tests.unit.platform.aws_stacks import run_program, stack_config, template


def recorded(region="eu-central-1", network="10.20.0.0/16", zone="eu-central-1a", vpc="rucket"):
    resources = {
        "default_7_0_0": ("pulumi:providers:aws", {"region": region}),
        vpc: ("aws:ec2/vpc:Vpc", {"cidrBlock": network}),
        "eu-a": ("aws:ec2/instance:Instance", {"availabilityZone": zone}),
    }
    return {
        f"urn:pulumi:aws::rucket::{kind}::{name}": {"type": kind, "outputs": outputs}
        for name, (kind, outputs) in resources.items()
    }


def deploy(state):
    return run_program(stack_config(template(), data="delete"), recorded=state)


@pytest.mark.parametrize(
    ("before", "words"),
    [
        ({"region": "us-east-1"}, "`aws:region` has changed from us-east-1 to eu-central-1"),
        ({"network": "10.99.0.0/16"}, "network of region eu has changed from 10.99.0.0/16"),
        ({"region": None, "vpc": "rucket-eu-central-1"}, "gives region eu a new network"),
        ({"zone": "eu-west-1a"}, "host eu-a has moved from eu-west-1a to eu-central-1"),
    ],
)
def test_a_relocation_is_refused_before_anything_is_declared(before, words):
    report = deploy(recorded(**before))

    assert words in (report["error"] or "")
    assert report["given"] == {}


def test_an_unchanged_location_is_deployed():
    assert deploy(recorded())["error"] is None
