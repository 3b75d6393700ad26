"""Chaos drills on a deployed local stack: a cluster and a single server that replicate."""

import json
import os
import signal
import subprocess
import sys
from contextlib import contextmanager

import pytest

from rucket_platform.clients.health import Health, probe
from tests.deploy.project import REPOSITORY, STACK, Project, region, region_of_three, s3_client
from tests.support.polling import wait_until
from tests.support.server import free_ports

pytestmark = [pytest.mark.long, pytest.mark.timeout(900)]
NODES = ("eu-1", "eu-2", "eu-3")


@pytest.fixture(scope="module")
def stack(tmp_path_factory):
    project = Project(tmp_path_factory.mktemp("drills"))
    regions = [region_of_three("eu", s3_region="eu-central-1"), region("us")]
    for node in (node for one in regions for node in one["nodes"]):
        (node["geo_port"],) = free_ports(1)
    endpoint = {"port": free_ports(1)[0]}
    project.declare({"data": "keep", "replicate": True, "endpoint": endpoint, "regions": regions})
    try:
        project.run("up")
        project.deployed = launch_state(project)
        yield project
    finally:
        project.clean_up()


def launch_state(project):
    records = [json.loads(project.record("eu", node).read_text()) for node in NODES]
    return [(record["command"], record["config_digest"], record["release"]) for record in records]


def health(project):
    addresses = (project.settings("eu", node)["server"]["bind"] for node in NODES)
    return [probe(f"http://{address}", timeout_s=10) for address in addresses]


def is_restored(project):
    return launch_state(project) == project.deployed and set(health(project)) == {Health.READY}


def buckets(project):
    clients = map(s3_client, project.regions().values())
    return [bucket for client in clients for bucket in client.list_buckets()["Buckets"]]


@contextmanager
def chaos(project, report, words):
    with subprocess.Popen(
        [
            sys.executable,
            "-m",
            "chaos",
            "run",
            *words.split(),
            "--stack",
            STACK,
            "--report",
            report,
        ],
        cwd=REPOSITORY,
        env=project.environment(),
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        start_new_session=True,
    ) as process:
        try:
            yield process
        finally:
            process.terminate()


def finish(process, exit_code):
    output = process.communicate()[0]
    print(output)
    assert process.returncode == exit_code
    return output


def await_health(project, process, expected):
    wait_until(lambda: process.poll() is not None or health(project) == expected, "the fault", 300)
    assert process.poll() is None, process.communicate()[0]


def test_a_stack_that_keeps_its_data_needs_confirmation(stack, tmp_path):
    pid = stack.pid("eu", "eu-1")
    with chaos(stack, tmp_path, "regions-cut") as process:
        assert "Pass --yes" in finish(process, 2)
    assert stack.pid("eu", "eu-1") == pid


def test_drills_measure_rpo_and_rto_and_restore_the_stack(stack, tmp_path):
    with chaos(
        stack, tmp_path, "regions-cut region-lost --yes --max-rpo-s 12 --max-rto-s 12"
    ) as process:
        finish(process, 0)
    cut, lost = json.loads((tmp_path / "results.json").read_text())["scenarios"]
    assert cut["rpo_s"] > 7
    assert 0 < lost["rto_s"] <= 12
    assert (tmp_path / lost["history"]).exists()
    assert is_restored(stack)
    assert buckets(stack) == []


def test_ctrl_c_restarts_the_named_node(stack, tmp_path):
    with chaos(stack, tmp_path, "cluster-leader-kill --node eu-2 --yes") as process:
        await_health(stack, process, [Health.READY, Health.UNREACHABLE, Health.READY])
        os.killpg(process.pid, signal.SIGINT)
        finish(process, 130)
    assert is_restored(stack)
    assert buckets(stack) == []


def test_the_region_is_restored_after_the_harness_is_killed(stack, tmp_path):
    with chaos(stack, tmp_path, "region-lost-alone --yes") as process:
        await_health(stack, process, [Health.UNREACHABLE] * len(NODES))
        os.killpg(process.pid, signal.SIGKILL)
    wait_until(lambda: is_restored(stack), "the guard to restore the region", 300)
    eu, us = map(s3_client, stack.regions().values())
    (bucket,) = (one["Name"] for one in us.list_buckets()["Buckets"])
    us.put_object(Bucket=bucket, Key="later")
    wait_until(lambda: eu.list_objects_v2(Bucket=bucket, Prefix="later")["KeyCount"], "replication")
