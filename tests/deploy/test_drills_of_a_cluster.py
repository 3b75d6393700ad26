"""Drills on a cluster of three nodes. Each drill leaves the shared stack healthy."""

import os
import re
import shutil

import pytest

from tests.deploy.drills import Drills
from tests.deploy.project import STACK, region_of_three, s3_client
from tests.support.polling import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1200)]

_BODY = os.urandom(1_500_000)


@pytest.fixture(scope="module")
def stack(tmp_path_factory):
    drills = Drills(tmp_path_factory.mktemp("cluster"))
    try:
        drills.deploy({"regions": [region_of_three("eu", buckets=[{"name": "photos"}])]})
        client = s3_client(drills.project.regions()["eu"])
        client.put_object(Bucket="photos", Key="cat", Body=_BODY)
        yield drills, client
    finally:
        drills.project.clean_up()


@pytest.fixture
def drills(stack):
    drills, client = stack
    yield drills
    client.put_object(Bucket="photos", Key="dog", Body=_BODY)
    assert client.get_object(Bucket="photos", Key="cat")["Body"].read() == _BODY


def _follower(drills):
    return re.findall(r"^eu +(eu-\d) .* follower", drills.status().stdout, re.MULTILINE)[-1]


def test_a_dead_node(drills):
    drills.project.kill_node("eu", "eu-1")

    found = drills.diagnose("Node eu-1 is down .*")

    assert f"rucketctl logs --stack {STACK} --region eu --node eu-1" in found.commands
    drills.follow(found)
    drills.rucket("eu", "cluster maintenance eu-1 --end")  # One of the steps has started it.


def test_a_lost_quorum(drills):
    for node in ("eu-1", "eu-2"):
        drills.project.kill_node("eu", node)

    found = drills.diagnose("The cluster has no leader, because the nodes eu-1, eu-2 are down .*")

    assert "Symptom: Node eu-2 is down" in found.text
    drills.follow(found)


def test_a_wrong_clock(drills):
    node = _follower(drills)
    with drills.wrong_clock(node, 60):
        found = drills.diagnose(f"The clock of node {node} is wrong .*")

    drills.follow(found)


def test_a_disk_that_is_replaced_by_an_empty_disk(drills):
    device = drills.project.node_directory("eu", "eu-2") / "data" / "blobs"
    shutil.rmtree(device)

    found = drills.diagnose(f"Device {device} on node eu-2 is marked as lost .*")

    device.mkdir()
    drills.follow(found)


def test_a_paused_repair(drills):
    drills.rucket("eu", "admin job pause repair")

    drills.follow(drills.diagnose("Job repair is paused .*"))


def test_planned_maintenance_is_no_failure_until_its_window_ends(drills):
    node = _follower(drills)
    drills.rucket("eu", f"cluster maintenance {node} --for 1h")
    drills.project.kill_node("eu", node)

    done = wait_until(lambda: not (done := drills.status()).returncode and done, pause_s_max=3)

    assert f"NOTICE in eu: Node {node} is down for maintenance" in done.stdout
    assert "health of eu: maintenance" in done.stdout
    drills.rucket("eu", "admin problems")
    drills.rucket("eu", f"cluster maintenance {node} --end")
    drills.diagnose(f"Node {node} is down .*")
    drills.type(f"rucketctl up --stack {STACK}")
    drills.await_healthy()
