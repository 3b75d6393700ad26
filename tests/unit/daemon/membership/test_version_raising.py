"""When the rules of a newer cluster version begin to count."""

from __future__ import annotations

from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

import pytest

from rucket.daemon.membership.version_upgrade import KnownVersions, raise_version_in_cluster
from rucket.model.records import ClusterNode, NodeState
from rucket.ports.index import Table
from rucket.state.cluster_version import (
    NEWEST_CLUSTER_VERSION,
    OLDEST_CLUSTER_VERSION,
    cluster_version,
)
from rucket.state.rows import REGION_NODE
from tests.simulator.process import Process, SimulatedTasks
from tests.simulator.scheduler import Scheduler
from tests.simulator.trace import Trace
from tests.unit.fakes import FakeClock, FakeCommits, FakeIndex, FakeRandom

if TYPE_CHECKING:
    from collections.abc import Mapping

MEMBERS = ("a", "b", "c")


def _version_after_a_minute(
    versions: Mapping[str, int], announced: int = NEWEST_CLUSTER_VERSION, **states: NodeState
) -> int:
    """That of a cluster whose leader is `a`, and has heard these versions of the others."""
    index = FakeIndex()
    with index.transaction() as rows:
        for name in {*MEMBERS, *states}:
            node = ClusterNode(name, "", state=states.get(name, NodeState.MEMBER))
            rows.put(Table.REGION_NODES, name.encode(), REGION_NODE.encode(node))
    log: Any = SimpleNamespace(is_leader=True, members=frozenset(MEMBERS))
    store: Any = FakeCommits(index, FakeClock())
    scheduler = Scheduler("versions", Trace(None))
    process = Process(scheduler, "a")
    tasks = SimulatedTasks(process)
    node = KnownVersions("a", log, versions, announced)

    async def live() -> None:
        tasks.spawn(raise_version_in_cluster(tasks, store, index, FakeRandom(), node), "version")
        await tasks.sleep(60)

    scheduler.run(process, live())
    return cluster_version(index)


@pytest.mark.parametrize(
    ("versions", "states", "expected"),
    [
        ({"b": NEWEST_CLUSTER_VERSION, "c": NEWEST_CLUSTER_VERSION}, {}, NEWEST_CLUSTER_VERSION),
        ({"b": NEWEST_CLUSTER_VERSION}, {}, OLDEST_CLUSTER_VERSION),
        ({"b": NEWEST_CLUSTER_VERSION, "c": 1}, {}, OLDEST_CLUSTER_VERSION),
        (
            {"b": NEWEST_CLUSTER_VERSION, "c": NEWEST_CLUSTER_VERSION, "unlisted": 1},
            {},
            OLDEST_CLUSTER_VERSION,
        ),
        (
            {"b": NEWEST_CLUSTER_VERSION, "c": NEWEST_CLUSTER_VERSION, "old": 1},
            {"old": NodeState.LEAVING},
            OLDEST_CLUSTER_VERSION,
        ),
        (
            {"b": NEWEST_CLUSTER_VERSION, "c": NEWEST_CLUSTER_VERSION, "old": 1},
            {"old": NodeState.GONE},
            NEWEST_CLUSTER_VERSION,
        ),
    ],
)
def test_new_rules_count_once_no_node_is_left_that_does_not_know_them(
    versions: dict[str, int], states: dict[str, NodeState], expected: int
) -> None:
    """One that was removed in place of being upgraded holds nobody up."""
    assert _version_after_a_minute(versions, **states) == expected


def test_a_leader_whose_upgrade_is_not_finished_waits() -> None:
    """Though all others would go on."""
    assert (
        _version_after_a_minute(
            {"b": NEWEST_CLUSTER_VERSION, "c": NEWEST_CLUSTER_VERSION}, OLDEST_CLUSTER_VERSION
        )
        == OLDEST_CLUSTER_VERSION
    )
