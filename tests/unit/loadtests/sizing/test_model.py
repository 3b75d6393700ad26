"""The capacity, the first bottleneck and the report for given costs."""

import json
import random
from dataclasses import replace

import pytest

from loadtests.errors import LoadTestError
from loadtests.sizing.measurement import DiskCost
from loadtests.sizing.model import Resource, estimate, size
from loadtests.sizing.report import read_measurement, report_files, report_text, verdict_of
from loadtests.workload import KIB, MIB, REQUEST_NAMES, Workload
from tests.unit.loadtests.sizing.measurements import GOAL, HARDWARE, measurement, workload

READS = measurement(workload(KIB, get=1), writer_us=0, disks=DiskCost(0, 0, 0, 0))


def sized(measured, counts=(), goal=None, **hardware):
    return size(measured, replace(HARDWARE, **hardware), replace(GOAL, **goal or {}), counts)


def test_the_measured_cluster_has_the_measured_capacity():
    sizing = sized(measurement(), cores=0.5)

    assert sizing.chosen.capacity == pytest.approx(1200)
    assert verdict_of(sizing).sentence == (
        "3 nodes with 0.5 cores each can serve 1,000 requests per second and 1 GB. The first "
        "bottleneck is the leader's CPU, at about 1,200 requests per second (measured)."
    )


def test_only_the_cores_beyond_the_idle_usage_serve_requests():
    assert sized(measurement(), [3], cores=0.12).chosen.capacity == pytest.approx(250)
    assert sized(measurement(), [3], cores=0.01).chosen.capacity == 0


def test_neither_nodes_nor_cores_help_a_saturated_writer():
    sizing = sized(measurement(), goal={"rate": 6000}, cores=64)
    verdict = verdict_of(sizing)

    assert sizing.chosen.layout.node_count == 3
    assert sizing.chosen.capacity == pytest.approx(4950)
    assert sizing.estimates[-1].capacity < sizing.estimates[1].capacity < 4950
    assert verdict.exit_code == 1
    assert "No node count is enough" in verdict.sentence
    assert "single metadata writer, at about 4,950 requests per second (extrapolated)" in (
        verdict.sentence
    )
    assert "neither more nodes nor more cores" in verdict.sentence


def test_small_batches_in_the_trial_do_not_make_the_writer_the_limit():
    measured = measurement(writer_us=400, gateways_us=600, batch_size=2)

    chosen = sized(measured, [3], cores=4).chosen

    # The writer takes one core, which would suffice for only 2,475 requests at the measured cost.
    assert chosen.bottleneck is Resource.LEADER_CPU
    assert chosen.capacity == pytest.approx(2.98 / 600e-6)
    assert chosen.demands[0].at(chosen.capacity) == pytest.approx(4)


def test_reads_get_the_fewest_nodes_that_leave_the_headroom():
    counts = [
        sized(READS, goal={"rate": 40_000, "utilization": share}).chosen.layout.node_count
        for share in (1, 0.5)
    ]

    assert sized(READS, [counts[0] - 1]).chosen.capacity < 40_000
    assert sized(READS, [counts[0]]).chosen.capacity >= 40_000
    assert 7 <= counts[0] < counts[1] / 2 + 1  # Each of three nodes serves under 6,667 per second.


def test_the_writer_never_limits_a_workload_without_writes():
    measured = measurement(workload(KIB, get=1), writer_us=50, network_bytes=2500, disks=None)

    assert sized(measured, [20], cores=32).chosen.bottleneck is Resource.LEADER_CPU


def test_the_data_volume_can_decide_the_node_count():
    large, goal = measurement(workload(8 * MIB, get=1)), {"rate": 1, "volume_bytes": 400e12}

    sizing = sized(large, goal=goal, disk_count=4, disk_bytes=20e12)
    too_few = verdict_of(sized(large, [8], goal, disk_count=4, disk_bytes=20e12))

    assert sizing.chosen.layout.node_count == 9
    assert too_few.exit_code == 1
    assert "The first bottleneck is disk space" in too_few.sentence


def test_large_bodies_fill_the_network():
    load = workload(500_000, get=1)
    measured = measurement(load, network_bytes=501_200)

    chosen = sized(measured, [6], network_bytes_per_s=125e6).chosen

    # Half of the bodies first travel to the node that has received the request.
    assert chosen.bottleneck is Resource.NETWORK
    assert chosen.capacity == pytest.approx(6 * 125e6 / 750_000, rel=0.01)


def test_reads_need_the_disks_although_the_trial_was_cached():
    cold = sized(READS, [3], disk_operations_per_s=150).chosen
    warm = sized(READS, [3], {"cached_share": 0.9}, disk_operations_per_s=150).chosen

    assert (cold.bottleneck, cold.capacity) == (Resource.DISK_OPERATIONS, pytest.approx(450))
    assert warm.capacity == pytest.approx(4500)


def test_more_nodes_share_the_writes_of_objects_but_not_of_metadata():
    def capacities(size_bytes, written_bytes):
        measured = measurement(workload(size_bytes, put=1), disks=DiskCost(0, 3, 0, written_bytes))
        return [each.capacity for each in sized(measured, [3, 6], disk_bytes_per_s=1e6).estimates]

    assert capacities(100_000, 300_000) == pytest.approx([10, 20])
    assert capacities(100, 300_000) == pytest.approx([10, 10])


def test_an_unmeasured_resource_is_unknown_in_every_output():
    sizing = sized(measurement(disks=None, network_bytes=None))

    lines = [" ".join(line.split()) for line in report_text(sizing).splitlines()]
    results = json.loads(report_files(sizing)["results.json"])

    assert "disk operations/s unknown 1,000,000 unknown not measured" in lines
    assert "network unknown 80 Gbit/s unknown not measured" in lines
    assert results["chosen"]["resources"]["network"]["needed"] is None
    assert len(results["warnings"]) == 2
    assert "not measured" in report_files(sizing)["index.html"]


def test_the_report_lists_what_is_extrapolated():
    load = Workload(sizes=(((2 * KIB, 2 * MIB), 1),))

    text = report_text(sized(measurement(load), [6], {"rate": 5000}))

    for line in (
        "from 3 nodes to 6",
        "from 0.5 cores per node to 4 of the same speed",
        "from 1,200 requests per second to 5,000",
        "from 3 replicas for large objects to 4+2",
        "objects of 1 to 8 KiB are stored inline only",
        "from 500 objects to 953",
    ):
        assert f"extrapolated: {line}" in text


def test_a_run_that_saturated_nothing_gets_a_warning():
    warning = "saturated neither"

    assert warning not in report_text(sized(measurement()))
    assert warning in report_text(sized(replace(measurement(), rate=500)))


def test_a_single_server_and_a_cluster_do_not_predict_each_other():
    single = measurement(node_count=1, follower=None)

    assert [each.layout.node_count for each in sized(single).estimates] == [1]
    for measured, counts in ((single, [3]), (measurement(), [1])):
        with pytest.raises(LoadTestError, match="neither predicts the other"):
            sized(measured, counts)


def test_a_report_keeps_its_measurement(tmp_path):
    file = tmp_path / "results.json"
    file.write_bytes(report_files(sized(measurement()))["results.json"])

    assert read_measurement(tmp_path) == measurement()
    file.write_text('{"figures": {}}')
    with pytest.raises(LoadTestError, match="holds no measurement"):
        read_measurement(tmp_path)


@pytest.mark.parametrize("seed", range(20))
def test_better_hardware_never_lowers_the_capacity_of_any_workload(seed):
    rng = random.Random(seed)
    low = rng.choice([0, 1, KIB, 8 * KIB, MIB, 20 * MIB])
    load = Workload(
        sizes=(((low, low * rng.randint(1, 9)), 1),),
        mix=tuple((name, rng.random()) for name in rng.sample(list(REQUEST_NAMES), 2)),
        part_size=5 * MIB,
    )
    measured, count = measurement(load, rng.randrange(999)), rng.randint(3, 100)
    slow = replace(HARDWARE, cores=rng.uniform(0.01, 8), disk_operations_per_s=rng.randint(1, 9999))
    fast = replace(slow, cores=2 * slow.cores, disk_operations_per_s=1e5)

    capacities = [estimate(measured, each, GOAL, count).capacity for each in (slow, fast)]

    assert 0 <= capacities[0] <= capacities[1]
    assert "first bottleneck" in report_text(size(measured, slow, GOAL, [count]))
