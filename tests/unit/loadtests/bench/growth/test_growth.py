"""The benchmark of growth: its model, its report, and the limits of its nodes."""

import json
from dataclasses import replace
from pathlib import Path

import pytest

from loadtests.bench.clients.endpoints import EndpointError
from loadtests.bench.growth.__main__ import main, mean_batch_size
from loadtests.bench.growth.model import (
    Cluster,
    Cost,
    Load,
    Machine,
    Model,
    Point,
    Usage,
    fit,
    fit_to_commands,
    fit_to_requests,
    normalize_cpu_speed,
)
from loadtests.bench.growth.report import growth_result
from loadtests.bench.hardware.cpu_groups import CpuGroup, cpu_groups
from tests.unit.loadtests.bench.reports import render

US = 1e-6
IDLE = Usage(0.01, 0.0, 0.0)


def cluster(node_count: int) -> Cluster:
    """Of 100 PUTs a second and 1,000 GETs: in microseconds, a PUT costs each node process 200, the
    leader 50 more for each other node, and all gateways together 600; a GET costs gateways 120.
    """
    put = Usage(0.01 + 100 * 200 * US, 100 * 600 * US / node_count, 100 * 8192.0)
    lead = put._replace(node_process_s=put.node_process_s + 100 * 50 * (node_count - 1) * US)
    get = Usage(0.01, 1000 * 120 * US / node_count, 0.0)
    return Cluster(
        node_count,
        0.12,
        IDLE,
        IDLE,
        (
            Load("PUT", 1024, 100.0, 5.0, 20.0, lead, put, 0.01),
            Load("GET", 1024, 1000.0, 1.0, 4.0, get, get, 0.01),
        ),
        crowded=Load("PUT", 1024, 100.0, 5.0, 20.0, lead, put, 0.01),
    )


def batching_cluster(node_count: int, crowded_batch_size: float = 100) -> Cluster:
    """A command costs a node process 90 µs. A batch costs 800 µs, plus 100 µs per follower."""

    def put(batch_size: float) -> Load:
        def used(batch_us: float) -> Usage:
            return Usage(0.01 + 100 * (90 + batch_us / batch_size) * US, 100 * US, 0.0)

        lead = used(800 + 100 * (node_count - 1))
        return Load("PUT", 1024, 100.0, 5.0, 20.0, lead, used(800), 0.01, batch_size)

    return Cluster(node_count, 0.12, IDLE, IDLE, (put(2.5),), put(crowded_batch_size))


def test_the_cost_of_a_batch_is_not_mistaken_for_the_cost_of_a_command() -> None:
    (put,) = fit([batching_cluster(count) for count in (3, 5, 7)])

    assert put.node_process.at(3, is_leader=True) == pytest.approx(90 * US)
    assert put.batch.node_process.at(3, is_leader=True) == pytest.approx(1000 * US)
    assert put.limits(3, Machine(cores=4))[0].per_second == pytest.approx(0.99 / (100 * US))
    assert put.limits(3, Machine(cores=4), 2.5)[0].per_second == pytest.approx(0.99 / (490 * US))


def test_batches_of_similar_size_reveal_no_cost_of_a_batch() -> None:
    assert batching_cluster(3, crowded_batch_size=3).batch_costs() == (Usage(0, 0, 0),) * 2


def test_costs_are_found_in_what_nodes_use() -> None:
    """By the clusters of several nodes; what one alone does is another thing."""
    put, get = fit([cluster(count) for count in (1, 3, 5, 7)])

    assert put.node_process.each == pytest.approx(200 * US)
    assert put.node_process.follower == pytest.approx(50 * US)
    assert put.others.divided == pytest.approx(600 * US)
    assert put.written.at(100, is_leader=True) == pytest.approx(8192)
    assert get.others.at(10, is_leader=False) == pytest.approx(12 * US)
    assert fit([cluster(count) for count in (1, 3)]) == []


def test_a_slower_moment_of_the_machine_is_no_cost_of_the_requests() -> None:
    """The yardstick took twice as long meanwhile."""
    before, slow = cluster(3), cluster(5)
    slow = replace(slow, loads=tuple(replace(one, yardstick_s=0.02) for one in slow.loads))

    adjusted = normalize_cpu_speed([before, slow])

    assert adjusted[0] == before
    assert [one.per_second for one in adjusted[1].loads] == [200.0, 2000.0]


def test_nothing_costs_less_than_nothing() -> None:
    """However figures scatter."""
    scattered = [Point(3, 1.0, 2.0), Point(5, 1.0, 3.0), Point(7, 1.0, 4.0)]

    assert fit_to_commands(scattered) == Cost(each=3.0)
    assert fit_to_requests([Point(3, 9.0, 1.0), Point(5, 1.0, 1.0)]) == Cost(divided=8.0)


def test_a_leader_is_saturated_first_by_commands_and_all_nodes_by_reads() -> None:
    """Its node process has one core, of however many."""
    put, get = fit([cluster(count) for count in (3, 5, 7)])

    ten, hundred = (put.limits(count, Machine(cores=4)) for count in (10, 100))
    assert (ten[0].part, round(ten[0].per_second)) == ("node process of leader", 1523)
    assert (hundred[0].part, round(hundred[0].per_second)) == ("node process of leader", 192)
    reads = get.limits(10, Machine(cores=4))[0]
    assert (reads.part, round(reads.per_second, -3)) == ("cores of every node", 332_000)


def test_large_bodies_fill_the_network() -> None:
    """Of a GET at a node without a replica, the body is sent twice."""
    free = Cost(divided=1 * US)
    model = Model("GET", 1_000_000, Cost(), free, Cost())

    first = model.limits(6, Machine(cores=4, network_bytes_per_s=1e9))[0]

    assert (first.part, round(first.per_second)) == ("network", 4000)


def test_growth_is_told_to_people_and_to_programs(tmp_path: Path) -> None:
    """With the model beside what was measured."""
    clusters = [cluster(count) for count in (1, 3, 5)]

    lines = render(growth_result(clusters), tmp_path / "new", "growth")

    # 0.11 of a core is left for 200 + 2 * 50 + 600 / 3 microseconds.
    assert "PUT 1 KiB 3 100 220 10 5 20 500 400 1,300 50 42" in lines
    assert any(line.startswith("PUT 1 KiB 100 192 node process of leader") for line in lines)
    assert "Cluster scaling" in (tmp_path / "new" / "index.html").read_text()
    data = json.loads((tmp_path / "new" / "growth.json").read_text())
    assert Usage(*data["clusters"][0]["idle_leader"]).node_process_s == 0.01


@pytest.mark.parametrize(
    ("is_unified", "files"),
    [
        (True, {"cpu.max": ["1200 10000", "max 10000"]}),
        (False, {"cpu.cfs_period_us": ["10000"] * 2, "cpu.cfs_quota_us": ["1200", "-1"]}),
    ],
)
def test_nodes_are_limited_by_either_version_of_cgroups(
    is_unified: bool,  # noqa: FBT001 -- a parameter of the test
    files: dict[str, list[str]],
    tmp_path: Path,
) -> None:
    """And may use all there is again before they end."""
    group = CpuGroup(tmp_path, "node", is_unified=is_unified)

    group.limit(0.12)
    limited = {name: (tmp_path / "node" / name).read_text() for name in files}
    group.limit(None)
    free = {name: (tmp_path / "node" / name).read_text() for name in files}

    assert {name: [limited[name], free[name]] for name in files} == files


def test_a_machine_without_cgroups_is_told_why(tmp_path: Path) -> None:
    """Before any node is started."""
    with pytest.raises(EndpointError, match="as root"), cpu_groups(1, tmp_path):
        pass


@pytest.mark.parametrize(
    ("arguments", "said"),
    [
        (["--nodes", "2"], "at least 3 nodes"),
        (["--cores", "0"], "must be between"),
        (["--nodes", "1000"], "Reduce --cores or --nodes"),
    ],
)
def test_what_cannot_be_measured_is_refused(
    arguments: list[str], said: str, capsys: pytest.CaptureFixture[str]
) -> None:
    """With what is wrong about it."""
    try:
        code = main(arguments)
    except SystemExit as error:
        code = int(str(error.code))

    assert code == 2
    assert said in " ".join(capsys.readouterr().err.split())


def test_the_batch_size_is_read_from_the_metrics() -> None:
    def logged(commands: int, batches: int) -> str:
        name = "rucket_wal_batch_entries"
        return f"{name}_sum {commands}.0\n{name}_count {batches}.0\n"

    assert mean_batch_size(logged(10, 10), logged(130, 14)) == 30
    assert mean_batch_size("other_metric 1", logged(10, 10)) == 1
