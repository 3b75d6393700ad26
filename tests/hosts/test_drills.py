"""Chaos drills on two replicating regions that run on hosts."""

import json
import subprocess
import sys

import pytest

from rucket_platform.child_process import child_process
from rucket_platform.clients.health import is_live
from tests.deploy.project import REPOSITORY, STACK
from tests.hosts.deployment import declared, wait_for_node
from tests.support.polling import wait_until

pytestmark = [pytest.mark.long, pytest.mark.timeout(900)]


@pytest.fixture(scope="module")
def deployment(tmp_path_factory):
    with declared(tmp_path_factory.mktemp("hosts"), 2) as made:
        topology = made.topology(replicate=True)
        (region,) = topology["regions"]
        regions = [
            {**region, "name": name, "nodes": [node]}
            for name, node in zip(("eu", "us"), region["nodes"], strict=True)
        ]
        made.project.declare({**topology, "regions": regions})
        made.terminal.type("make up")
        yield made


def faults_on(deployment, address):
    command = "iptables -S | grep DROP; systemctl list-units --no-legend 'rucket-fault*'"
    return deployment.machines.run(address, command)


def test_drills_measure_rpo_and_rto(deployment):
    result = deployment.break_hosts(
        "regions-cut", "region-lost-alone", "--region=us", "--max-rpo-s=20", "--max-rto-s=12"
    )

    print(result.all)
    assert result.code == 0
    results = deployment.directory / "chaos-regions-cut" / "results.json"
    cut, lost = json.loads(results.read_text())["scenarios"]
    assert cut["rpo_s"] > 5
    assert lost["unreplicated_writes"] > 0
    assert not faults_on(deployment, deployment.machines.addresses[1])


def test_the_region_is_restored_after_the_harness_is_killed(deployment, tmp_path):
    address = deployment.machines.addresses[0]
    command = ["-m", "chaos", "run", "region-lost-alone", "--stack", STACK, "--report", tmp_path]
    with child_process(
        [sys.executable, *command],
        subprocess.Popen.kill,
        cwd=REPOSITORY,
        env=deployment.terminal.environment,
    ):
        wait_until(lambda: not is_live(f"http://{address}:9000", timeout_s=10), "the kill", 180)
        assert "rucket-fault.service" in faults_on(deployment, address)

    wait_for_node(address)
    assert not faults_on(deployment, address)
