"""A leader with a slow disk hands over leadership, and leadership does not flap."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from rucket.cluster.log import disk_speed
from rucket.cluster.log.replicated_log import ReplicatedLog
from rucket.state.outcomes import Committed
from tests.simulation.consensus.cluster import Sabotage, run_scenario, run_seed, slow_disks
from tests.simulation.consensus.steps import begin_cluster, run_until, submit_write


def _leader(cluster):
    return next((node for node in cluster.nodes.values() if node.log.is_leader), None)


async def _write_for(cluster, tasks, seconds, before_write=lambda: None):
    """Writes once per second, and returns the number of terms that began meanwhile."""
    node = cluster.nodes["a"]
    term, outcomes = node.log.view().term, []
    for number in range(seconds):
        before_write()
        submit_write(node, number, "z", outcomes)
        await tasks.sleep(1.0)
        cluster.look_at_leaders()
    assert len(outcomes) >= seconds - 3
    return node.log.view().term - term


@pytest.mark.parametrize("node_count", [3, 5])
def test_a_slow_leader_hands_over_to_a_fast_voter_once(node_count):
    async def scenario(cluster, tasks):
        await begin_cluster(cluster, tasks)
        slow = _leader(cluster)
        *others, fast, also_fast = (node for node in cluster.nodes.values() if node is not slow)
        for node in (slow, *others[:1]):
            node.sync_s = 0.4

        assert await _write_for(cluster, tasks, 30) == 1
        assert _leader(cluster) in (fast, also_fast, *others[1:])

    run_scenario(0, scenario, node_count=node_count)


def test_a_slow_leader_hands_over_while_writes_arrive_without_a_pause():
    async def scenario(cluster, tasks):
        follower = await begin_cluster(cluster, tasks)
        slow, outcomes = _leader(cluster), []
        slow.sync_s = 0.4

        for number in range(200):
            submit_write(follower, number, "z", outcomes)
            await tasks.sleep(0.1)

        assert _leader(cluster) not in (slow, None)
        await run_until(tasks, lambda: len(outcomes) == 200)
        assert all(isinstance(outcome, Committed) for outcome in outcomes)

    run_scenario(0, scenario)


def test_a_handover_that_cannot_succeed_rarely_pauses_writes():
    handover = disk_speed.Handover()

    paused = []
    for now_s in range(0, 60, 2):
        handover.begin({"b"}, now_s)
        paused.append(bool(handover.successors(now_s + 0.5)))
        assert not handover.successors(now_s + 1.9)

    assert sum(paused) == 3


def test_leadership_stays_if_all_disks_are_slow():
    async def scenario(cluster, tasks):
        await begin_cluster(cluster, tasks)
        for node in cluster.nodes.values():
            node.sync_s = 0.3 if node.log.is_leader else 0.1

        assert await _write_for(cluster, tasks, 30) == 0

    run_scenario(0, scenario)


def test_leadership_stays_during_a_short_slowdown():
    async def scenario(cluster, tasks):
        await begin_cluster(cluster, tasks)
        leader = _leader(cluster)
        leader.sync_s = 0.4
        await _write_for(cluster, tasks, 6)
        leader.sync_s = 0.0

        await _write_for(cluster, tasks, 20)
        assert _leader(cluster) is leader

    run_scenario(0, scenario)


def test_leadership_stops_moving_if_leading_makes_a_node_slow(monkeypatch):
    monkeypatch.setattr(disk_speed, "PENALTY_S_MIN", 600.0)

    async def scenario(cluster, tasks):
        await begin_cluster(cluster, tasks)

        def slow_down_leader():
            for node in cluster.nodes.values():
                node.sync_s = 0.3 if node.log.is_leader else 0.0

        assert await _write_for(cluster, tasks, 70, slow_down_leader) == 2

    run_scenario(0, scenario)


def test_the_penalty_doubles_with_each_handover_and_is_forgotten_after_a_quiet_period():
    speed = disk_speed.DiskSpeed()

    def is_penalized(handover_s, later_s):
        speed.samples.extend([(handover_s, 0.4)] * 9)
        speed.record_handover(handover_s)
        speed.samples.extend([(handover_s, 0.001)] * 9)
        return speed.reported_us(handover_s + later_s) == 400_000

    assert is_penalized(0, 59)
    assert not is_penalized(0, 61)
    assert is_penalized(100, 119)
    assert is_penalized(300, 239)
    assert not is_penalized(10_000, 61)


def test_a_voter_that_reports_no_sync_time_is_not_chosen(monkeypatch):
    build = ReplicatedLog.build_handshake

    def as_earlier_release(log):
        term, handshake = build(log)
        return term, replace(handshake, sync_us=0)

    monkeypatch.setattr(ReplicatedLog, "build_handshake", as_earlier_release)

    async def scenario(cluster, tasks):
        await begin_cluster(cluster, tasks)
        _leader(cluster).sync_s = 0.4

        assert await _write_for(cluster, tasks, 25) == 0

    run_scenario(0, scenario)


@pytest.mark.parametrize(
    "seed", [0, *(pytest.param(seed, marks=pytest.mark.slow) for seed in range(1, 40))]
)
def test_handovers_among_other_faults_keep_the_history_linearizable(seed, monkeypatch):
    monkeypatch.setattr(disk_speed, "SUSTAINED_S", 0.0)
    monkeypatch.setattr(disk_speed, "PENALTY_S_MIN", 1.0)

    assert "slow" in run_seed(seed, Sabotage(prepare=slow_disks))
