"""A region of several nodes keeps its majority while they are changed.

Its nodes are small processes that are ready while a majority of them understands each other.
"""

import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path
from typing import Any

import psutil
import pytest

from rucket_platform.errors import NodeStartFailed, PlatformError
from rucket_platform.settings_file.server_config import ServerSettings
from rucket_platform.substrates import local_process, peers, rolling_restarts
from rucket_platform.substrates.local_process import LocalProcesses
from rucket_platform.substrates.substrate import NodePlan, NodeStatus, Observation
from tests.support.server import free_port_pair, free_ports
from tests.unit.platform.substrates.stand_in_location import LOOPBACK, SERVER

NAMES = ("eu-1", "eu-2", "eu-3")


class Members:
    """The three nodes of a region, all changed at once as the engine does it."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._ports = {name: free_ports(2) for name in NAMES}
        self._peers = [f"{name}={LOOPBACK}:{free_port_pair()}" for name in NAMES]
        self.journal = directory / "journal"

    def declare(self, name):
        self._ports[name] = free_ports(2)
        self._peers.append(f"{name}={LOOPBACK}:{free_port_pair()}")

    def plan(self, name: str, secret: str, **wishes: Any) -> NodePlan:
        port, metrics_port = self._ports[name]
        directory = self._directory / "eu" / name
        settings = ServerSettings(
            bind=LOOPBACK,
            port=port,
            metrics_port=metrics_port,
            s3_region="eu",
            data_dir=str(directory / "data"),
            access_key_id="root",
            secret_access_key="hush",
            sections={
                "cluster": {"node_id": name, "peers": self._peers, "secret": secret},
                "server": {"shutdown_timeout_s": -9.5},
                "stand_in": {"journal": str(self.journal), **wishes},
            },
        )
        command = (sys.executable, str(SERVER))
        return NodePlan("eu", name, directory, command, settings, start_timeout_s=20)

    def ensure(self, secret: str = "s", start_timeout_s: float = 20, **wishes: Any) -> list[Any]:
        """What became of each node: how it is, or why it failed."""
        plans = [
            replace(self.plan(name, secret, **wishes), start_timeout_s=start_timeout_s)
            for name in NAMES
        ]
        with ThreadPoolExecutor() as pool:
            return list(pool.map(_outcome, plans))

    def kill(self, seen: Observation) -> None:
        assert seen.pid is not None
        process = psutil.Process(seen.pid)
        process.kill()
        process.wait(timeout=5)

    def remove(self) -> None:
        for name in self._ports:
            directory = self._directory / "eu" / name
            LocalProcesses().remove(directory, directory / "data", delete_data=True)


@pytest.fixture
def members(tmp_path: Path) -> Iterator[Members]:
    made = Members(tmp_path)
    yield made
    made.remove()


def test_members_start_side_by_side(members: Members) -> None:
    """None is ready before a majority is there, so none waits for another."""
    assert [seen.status for seen in members.ensure()] == [NodeStatus.RUNNING] * 3


def test_new_settings_reach_one_member_after_another(members: Members) -> None:
    """Each is ready again before the next one is stopped."""
    before = members.ensure()
    members.journal.unlink()

    after = members.ensure(colour="red")

    lines = [line.split() for line in members.journal.read_text().splitlines()]
    in_turn = [lines[start : start + 3] for start in range(0, 9, 3)]
    assert [[what for _, what in turn] for turn in in_turn] == [["stopped", "started", "ready"]] * 3
    assert {tuple({name for name, _ in turn}) for turn in in_turn} == {(name,) for name in NAMES}
    assert {seen.pid for seen in before}.isdisjoint(seen.pid for seen in after)


def test_a_setting_that_the_server_refuses_costs_one_member(members: Members) -> None:
    """The others say why they didn't restart, and go on serving."""
    before = members.ensure()

    after = members.ensure(fail=True, start_timeout_s=1)

    failed = [isinstance(outcome, NodeStartFailed) for outcome in after]
    left = [str(outcome) for outcome in after if not isinstance(outcome, NodeStartFailed)]
    alive = [psutil.pid_exists(seen.pid) for seen in before]
    assert sorted(failed) == [False, False, True]
    assert all("was left unchanged: it cannot be restarted safely" in text for text in left)
    assert alive == [not one for one in failed]
    assert [seen.status for seen in members.ensure()] == [NodeStatus.RUNNING] * 3


def test_another_secret_restarts_all_together(members: Members) -> None:
    """One alone would no longer be understood, and never be ready."""
    members.ensure()

    assert [seen.status for seen in members.ensure(secret="t")] == [NodeStatus.RUNNING] * 3


def test_a_member_that_lacks_the_others_is_left_alone(members: Members) -> None:
    """It isn't ready for want of a majority; that is healed by starting the dead."""
    first, second, third = members.ensure()
    members.kill(first)
    members.kill(second)

    healed = members.ensure()

    assert [seen.status for seen in healed] == [NodeStatus.RUNNING] * 3
    assert healed[2].pid == third.pid


def test_a_region_that_is_down_as_a_whole_restarts_as_a_whole(
    members: Members, monkeypatch: pytest.MonkeyPatch
) -> None:
    """There is no majority to keep, and waiting for one would take forever."""
    for seen in members.ensure():
        psutil.Process(seen.pid).suspend()
    monkeypatch.setattr(rolling_restarts, "_ELECTION_TIMEOUT_S", 0.1)
    monkeypatch.setattr(local_process, "_OBSERVE_TIMEOUT_S", 0.1)
    for module in (peers, local_process):
        monkeypatch.setattr(module, "_PROBE_TIMEOUT_S", 0.2)

    after = members.ensure(colour="red")

    assert [seen.status for seen in after] == [NodeStatus.RUNNING] * 3


def test_regions_that_replicate_restart_one_after_another(tmp_path: Path) -> None:
    """So that one of them serves at any moment."""
    ports = {name: free_ports(2) for name in ("eu", "us")}
    journal = tmp_path / "journal"

    def plan(name: str, **wishes: Any) -> NodePlan:
        directory = tmp_path / name / "only"
        settings = ServerSettings(
            bind=LOOPBACK,
            port=ports[name][0],
            metrics_port=ports[name][1],
            s3_region=name,
            data_dir=str(directory / "data"),
            access_key_id="root",
            secret_access_key="hush",
            sections={
                "geo": {"secret": "s"},
                "stand_in": {"journal": str(journal), **wishes},
            },
        )
        command = (sys.executable, str(SERVER))
        return NodePlan(name, "only", directory, command, settings, start_timeout_s=20)

    with ThreadPoolExecutor() as pool:
        list(pool.map(_outcome, [plan("eu"), plan("us")]))
        journal.unlink()
        after = list(pool.map(_outcome, [plan("eu", colour="red"), plan("us", colour="red")]))
    for name in ports:
        directory = plan(name).directory
        LocalProcesses().remove(directory, directory / "data", delete_data=True)

    lines = [line.split() for line in journal.read_text().splitlines()]
    assert [seen.status for seen in after] == [NodeStatus.RUNNING] * 2
    assert [what for _, what in lines[:6]] == ["stopped", "started", "ready"] * 2
    assert [len({name for name, _ in lines[start : start + 3]}) for start in (0, 3)] == [1, 1]


def _outcome(plan: NodePlan) -> Observation | PlatformError:
    try:
        return LocalProcesses().ensure(plan)
    except PlatformError as error:
        return error


@pytest.mark.parametrize("lost_count", [2, 3])
def test_nodes_that_lost_their_settings_restart_one_at_a_time(members, lost_count):
    members.ensure()
    members.journal.unlink()
    for name in NAMES[:lost_count]:
        (members.plan(name, "s").directory / "rucket.toml").unlink()

    members.ensure()

    events = members.journal.read_text().split()[1::2]
    assert events == ["stopped", "started", "ready"] * lost_count


def test_a_node_that_lost_its_settings_is_not_stopped_while_another_node_is_down(members):
    first, second, _ = members.ensure()
    members.kill(second)
    plan = replace(members.plan(NAMES[0], "s"), start_timeout_s=0.1)
    (plan.directory / "rucket.toml").unlink()

    assert "cannot be restarted safely" in str(_outcome(plan))
    assert psutil.pid_exists(first.pid)


def test_a_new_node_also_gets_the_start_time_of_each_member_that_must_restart(members):
    members.ensure()
    members.declare("eu-4")
    plan = replace(members.plan("eu-4", "s"), start_timeout_s=0.25)

    assert "not ready within 1 s" in str(_outcome(plan))
    assert "not ready within 1 s" in str(_outcome(plan)), "a second attempt needs the same time"


def test_a_node_that_the_members_know_gets_only_its_own_start_time(members):
    members.kill(members.ensure()[0])
    plan = replace(members.plan(NAMES[0], "s", silent=True), start_timeout_s=0.25)

    assert "not ready within 0.25 s" in str(_outcome(plan))


def test_a_new_node_also_gets_the_start_time_of_members_that_are_not_ready(members):
    members.kill(members.ensure()[0])
    members.declare("eu-4")
    members.declare("eu-5")
    plan = replace(members.plan("eu-4", "s"), start_timeout_s=0.25)

    assert "not ready within 1 s" in str(_outcome(plan))
