"""The costs that follow from readings of the metrics, and the readings that are refused."""

from dataclasses import astuple, replace

import pytest

from loadtests.errors import LoadTestError
from loadtests.sizing.measurement import Period, calculate_costs
from loadtests.sizing.readings import Reading, check_nodes

ROLES = ("node", "gateway", "maintenance", "supervisor")


def page(number, at_s, requests, *, host=None, leader=0, started_s=0):
    """Each process idles at 1% of a core. A request costs 1 ms, or 2 ms in the leader's writer."""
    lines = [
        f"rucket_cluster_is_leader {int(number == leader)}",
        *(f'rucket_cluster_node_in_reach{{node="{n}"}} 1' for n in range(3)),
        'rucket_cluster_node_in_reach{node="removed"} NaN',
        "rucket_cpu_limit_cores 2",
        f'rucket_host_info{{boot_id="{host or number}",network_namespace="1"}} 1',
        f"process_network_receive_bytes_total {100 * requests}",
        f"process_network_transmit_bytes_total {50 * requests}",
        f"rucket_wal_batch_entries_sum {requests}",
        f"rucket_wal_batch_entries_count {requests / 8}",
    ]
    for way, count in (("read", 0), ("write", 2 * requests)):
        lines.append(f'rucket_disk_operations_total{{disk="sda",direction="{way}"}} {count}')
        lines.append(f'rucket_disk_bytes_total{{disk="sda",direction="{way}"}} {count * 4096}')
    for role in ROLES:
        cost_s = 0.002 if (role, number) == ("node", leader) else 0.001
        labels = f'{{role="{role}",process="{role}"}}'
        lines.append(f"process_cpu_seconds_total{labels} {0.01 * at_s + cost_s * requests}")
        lines.append(f"process_start_time_seconds{labels} {started_s + number}")
    return "\n".join(lines)


def nodes(at_s=0, requests=0, edit=str, **options):
    texts = (edit(page(number, at_s, requests, **options)) for number in range(3))
    return [Reading.parse(f"node-{n}", at_s, text) for n, text in enumerate(texts)]


def costs(requests=1000, last=None, **options):
    idle = Period(nodes(0, 0, **options), nodes(10, 0, **options))
    after = nodes(40, 500 + requests, **options | (last or {}))
    return calculate_costs(idle, Period(nodes(20, 500, **options), after), requests)


def without(name):
    return lambda text: "\n".join(line for line in text.splitlines() if name not in line)


def test_the_cost_of_a_request_excludes_what_idle_nodes_use():
    found = costs(leader=1)

    assert astuple(found.leader.idle) == pytest.approx((0.01, 0.01, 0.02))
    assert astuple(found.leader.request) == pytest.approx((0.002, 0.001, 0.002))
    assert astuple(found.follower.request) == pytest.approx((0.001, 0.001, 0.002))
    assert astuple(found.disks) == pytest.approx((0, 6, 0, 6 * 4096))
    assert (found.network_bytes, found.batch_size, found.shares_host) == (450, 8, False)


def test_a_role_that_works_less_under_load_is_not_charged_its_idle_usage():
    idle, loaded = Period(nodes(0), nodes(10)), Period(nodes(20), nodes(30))
    slower = Period(loaded.before, [replace(node, at_s=40) for node in loaded.after])

    leader = calculate_costs(idle, slower, 1000).leader

    assert (leader.idle.writer, leader.request.writer) == pytest.approx((0.005, 0))


def test_the_counters_of_a_shared_machine_count_once():
    found = costs(host="shared")

    assert (found.disks.writes, found.network_bytes, found.shares_host) == (2, 150, True)


def test_a_missing_metric_is_unknown_instead_of_zero():
    assert costs(edit=without("rucket_disk_")).disks is None
    assert costs(edit=without("rucket_disk_bytes")).disks is None
    assert costs(edit=without("network_transmit")).network_bytes is None
    assert costs().memory_bytes is None
    with pytest.raises(LoadTestError, match="no CPU time for the role gateway"):
        costs(edit=without('role="gateway"'))


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"last": {"started_s": 30}}, "restarted during the run"),
        ({"last": {"leader": 2}}, "elected a leader"),
        ({"requests": 99}, "Raise --duration-s"),
    ],
)
def test_a_disturbed_or_short_run_yields_no_costs(options, message):
    with pytest.raises(LoadTestError, match=message):
        costs(**options)


@pytest.mark.parametrize(
    ("readings", "message"),
    [
        (nodes(edit=without("process_cpu")), "Rucket 0.8.0 or later"),
        (nodes()[:2], "has 3 node.*metrics of 2"),
        ([nodes()[n] for n in (0, 1, 1)], "different nodes"),
        (nodes(leader=None), "must have a leader"),
        (nodes(edit=lambda text: text.replace('"2"} 1', '"2"} 0')), "cannot reach all nodes"),
        (nodes(edit=lambda text: text.replace("{role", '{instance="a",role')), "with parity"),
        (nodes(edit=lambda text: f"{text}\nrucket_database_available 1"), "in a database"),
    ],
)
def test_only_a_whole_healthy_store_is_measured(readings, message):
    check_nodes(nodes())
    with pytest.raises(LoadTestError, match=message):
        check_nodes(readings)
