"""`rucketctl verify` on a deployed stack, first healthy and then with several faults."""

import json
import subprocess
import sys

import pytest

from rucket_platform.stacks.outputs import read_outputs
from rucket_platform.stacks.region_admin import admin_of
from tests.deploy.project import STACK, region, region_of_three
from tests.support.server import free_ports


def verify(project, *arguments):
    command = [sys.executable, "-m", "rucket_platform.ctl", "verify", "--stack", STACK]
    done = subprocess.run(
        [*command, "--load-s", "2", *arguments],
        cwd=project.directory,
        env=project.environment(),
        capture_output=True,
        text=True,
        check=False,
    )
    return done.returncode, done.stdout + done.stderr


@pytest.mark.slow
@pytest.mark.timeout(1800)
def test_a_healthy_stack_passes_and_each_fault_is_named(project):
    regions = [region_of_three("eu"), region("us")]
    port, *geo_ports = free_ports(5)
    for node in (*regions[0]["nodes"], *regions[1]["nodes"]):
        node["geo_port"] = geo_ports.pop()
    project.declare({"regions": regions, "replicate": True, "tls": {}, "endpoint": {"port": port}})
    project.run("up")
    outputs = read_outputs(
        json.loads(project.pulumi("stack", "output", "--show-secrets", "-j").out)
    )
    eu, us = map(admin_of, outputs.regions)

    code, output = verify(project, "--load-s", "15")

    assert code == 0, output
    assert "Guarantee 10 " in output
    assert not eu.has_buckets()
    assert not us.has_buckets()

    follower = next(member.name for member in eu.members() if member.role == "follower")
    project.kill_node("eu", follower)
    us._request("POST", "/jobs/region-replication", {"paused": True})

    code, output = verify(project, "--certificate-days", "400", "--skip", "Protections")

    assert code == 1, output
    assert f"failed: {follower} (eu)" in output
    assert f"Node {follower} is down, so its replicas are unavailable" in output
    assert f"A new object was not stored on {follower}" in output
    assert "region-replication is paused in region us" in output
    assert "not replicated from us to eu" in output
    assert "from eu to us" not in output
    assert "in less than 400 days" in output
    assert not us.has_buckets()
