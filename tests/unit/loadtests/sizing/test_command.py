"""`load size` and `load plan` with real servers."""

import json

import pytest

from tests.support.load_command import run_load

GOAL = "--rate 1 --data 1GB"
SHORT = "--duration-s 4 --objects 20 --concurrency 8 --max-stall-s 60"


def results(folder):
    return json.loads((folder / "results.json").read_text())


def test_a_single_server_is_measured_once_and_planned_again(tmp_path):
    first, second = tmp_path / "size", tmp_path / "plan"

    output = run_load(f"size small {GOAL} {SHORT} --nodes 1 --report {first}", 0)
    planned = run_load(f"plan {first} --rate 1e8 --data 1GB --cores 999 --report {second}", 1)

    costs = results(first)["measurement"]["costs"]
    assert "1 node with" in output
    assert costs["leader"]["request"]["gateways"] > 0
    assert costs["network_bytes"] > 1024
    assert "cannot serve 100,000,000 requests per second" in planned
    assert results(second)["measurement"] == results(first)["measurement"]


@pytest.mark.slow
def test_a_temporary_cluster_reveals_the_costs_of_the_leader_and_the_followers(tmp_path):
    output = run_load(f"size small {GOAL} {SHORT} --duration-s 8 --report {tmp_path}", 0)

    costs = results(tmp_path)["measurement"]["costs"]
    assert (costs["node_count"], costs["shares_host"]) == (3, True)
    assert min(costs[node]["request"]["writer"] for node in ("leader", "follower")) > 0
    assert costs["batch_size"] >= 1
    assert "3 nodes with" in output


def test_an_address_without_rucket_metrics_is_refused_before_any_load(store, tmp_path):
    arguments = f"--endpoint {store.url} --metrics {store.url}/metrics"

    output = run_load(f"size small {GOAL} {arguments} --report {tmp_path / 'new'}", 2)

    assert f"cannot read the metrics at {store.url}/metrics" in output
    assert not (tmp_path / "new").exists()


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ("size small --rate 1 --data 5", "a size with a unit"),
        (f"size small {GOAL} --nodes 2", "expected 1, or counts from 3"),
        (f"size versioned {GOAL}", "Pass a workload file"),
        (f"size small {GOAL} --endpoint not-a-url", "requires --metrics"),
    ],
)
def test_invalid_options_are_refused(arguments, message):
    assert message in run_load(arguments, 2)
