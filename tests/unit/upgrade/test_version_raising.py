"""When the leader of a cluster raises the cluster version, and how far."""

from types import SimpleNamespace

import pytest

from rucket.model.errors import MajorityLostError
from rucket.model.records import NodeState
from rucket.state.cluster_version import NEWEST_CLUSTER_VERSION as NEWEST
from rucket.state.cluster_version import OLDEST_CLUSTER_VERSION as OLDEST
from rucket.state.cluster_version import PREVIOUS_CLUSTER_VERSION as PREVIOUS
from rucket.state.commands import ChangeClusterNode, RaiseClusterVersion
from rucket.upgrade.version_raising import KnownVersions, raise_version_in_cluster, report_wait
from tests.simulator.process import Process, SimulatedTasks
from tests.simulator.scheduler import Scheduler
from tests.simulator.trace import Trace
from tests.unit.fakes import FakeRandom
from tests.unit.state.applied_log import AppliedLog

MEMBERS = ("a", "b", "c")


class Leader:
    """The node `a`, which leads a cluster. Its store is new unless `store` is called."""

    is_leader, members = True, frozenset(MEMBERS)

    def __init__(self):
        self.log, self.proposed = AppliedLog(), []

    def store(self, version, **states):
        for name in (*MEMBERS, *states):
            self.log.committed(ChangeClusterNode(self.log.new_id(), name, f"{name}:1", "", 1))
        for name, state in states.items():
            self.log.committed(ChangeClusterNode(self.log.new_id(), name, state=NodeState.LEAVING))
            self.log.apply(ChangeClusterNode(self.log.new_id(), name, state=state))
        self.log.committed(RaiseClusterVersion(self.log.new_id(), version))
        return self

    async def read_barrier(self):
        pass

    async def commit(self, command):
        self.proposed.append(command.version)
        return self.log.committed(command)

    def versions_proposed(self, versions, announced=NEWEST):
        node, index = KnownVersions("a", self, versions, announced), self.log.index
        _run(lambda tasks: raise_version_in_cluster(tasks, self, index, FakeRandom(), node))
        return self.proposed


def _run(loop):
    """Runs a loop for one simulated minute."""
    scheduler = Scheduler("versions", Trace(None))
    process = Process(scheduler, "a")
    tasks = SimulatedTasks(process)

    async def live():
        tasks.spawn_essential(loop(tasks), "version")
        await tasks.sleep(60)

    scheduler.run(process, live())


@pytest.mark.parametrize(
    ("versions", "states", "expected"),
    [
        ({"b": NEWEST, "c": NEWEST}, {}, [NEWEST]),
        ({"b": NEWEST}, {}, []),
        ({"b": NEWEST, "c": PREVIOUS}, {}, []),
        ({"b": NEWEST, "c": NEWEST, "unlisted": PREVIOUS}, {}, []),
        ({"b": NEWEST, "c": NEWEST, "old": PREVIOUS}, {"old": NodeState.LEAVING}, []),
        ({"b": NEWEST, "c": NEWEST, "old": PREVIOUS}, {"old": NodeState.GONE}, [NEWEST]),
    ],
)
def test_a_rolling_upgrade_waits_for_every_node_that_has_not_left(versions, states, expected):
    assert Leader().store(PREVIOUS, **states).versions_proposed(versions) == expected


def test_a_leader_with_manual_finalization_keeps_the_previous_version():
    leader = Leader().store(PREVIOUS)

    assert leader.versions_proposed({"b": NEWEST, "c": NEWEST}, announced=PREVIOUS) == []


def test_a_new_store_starts_at_the_newest_version_although_a_node_is_absent():
    assert Leader().versions_proposed({"b": NEWEST}) == [NEWEST]


def test_a_new_store_with_a_node_of_the_previous_release_starts_at_its_version():
    assert Leader().versions_proposed({"b": NEWEST, "c": PREVIOUS}) == [PREVIOUS]


@pytest.mark.parametrize("stored", [OLDEST, PREVIOUS - 1])
@pytest.mark.parametrize(
    ("versions", "announced", "expected"),
    [
        pytest.param({"b": NEWEST, "c": NEWEST}, NEWEST, NEWEST, id="automatic"),
        pytest.param({"b": PREVIOUS, "c": PREVIOUS}, PREVIOUS, PREVIOUS, id="manual"),
        pytest.param({"b": NEWEST}, NEWEST, PREVIOUS, id="lost node"),
        pytest.param({"b": NEWEST, "c": PREVIOUS - 1}, NEWEST, PREVIOUS, id="unfinalized peer"),
    ],
)
def test_an_old_store_is_raised_without_waiting(stored, versions, announced, expected):
    assert Leader().store(stored).versions_proposed(versions, announced) == [expected]


def test_a_leader_that_has_not_applied_the_log_does_not_take_the_store_for_new():
    leader, errors = Leader(), [MajorityLostError("no leader")]

    async def catch_up():
        if errors:
            raise errors.pop()
        leader.store(PREVIOUS)

    leader.read_barrier = catch_up

    assert leader.versions_proposed({"b": NEWEST}) == []


@pytest.mark.parametrize(
    ("stored", "leader_name", "advice"),
    [
        (None, "", "run `add me`"),
        (OLDEST, "", "When a majority is lost for good"),
        (PREVIOUS - 1, "b", "run `rucket cluster finish-upgrade`"),
        (PREVIOUS, "", None),
    ],
)
def test_a_waiting_node_logs_advice(caplog, stored, leader_name, advice):
    leader = Leader() if stored is None else Leader().store(stored)
    leader.view = lambda: SimpleNamespace(leader=leader_name)

    _run(lambda tasks: report_wait(tasks, leader.log.index, leader, "add me"))

    assert [advice in message for message in caplog.messages] == ([True] if advice else [])
