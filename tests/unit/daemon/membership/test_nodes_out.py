"""The node that leads decides which nodes are out, once all nodes know what that is."""

from __future__ import annotations

import asyncio
from functools import partial
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

import pytest

from rucket.cluster.down_nodes import DownNodeTracker
from rucket.cluster.members import Members
from rucket.daemon.membership import failure_detection
from rucket.daemon.membership.failure_detection import LocalState, mark_nodes_out
from rucket.model.errors import DeviceUnavailableError
from rucket.model.names import ID_SIZE_BYTES
from rucket.observe.metrics.repair_metrics import RepairMetrics
from rucket.ports.cluster import ClusterView, MemberView, NodeReport
from rucket.ports.replicas import DiskUsage
from rucket.state.commands import ChangeClusterNode
from rucket.state.rows import cluster_nodes
from tests.support.polling import wait_until_async
from tests.unit.cluster_fakes import FakeCluster, gateway_of

if TYPE_CHECKING:
    from rucket.service.context import ServiceContext

NAMES = ("one", "two", "three", "four")


class _Region(FakeCluster):
    """One of whose nodes can't be reached."""

    leader = "one"
    roles = ("leader", "follower", "follower", "unreachable")
    view_count = 0

    async def view(self) -> ClusterView:
        self.view_count += 1
        members = tuple(MemberView(*each, None) for each in zip(NAMES, self.roles, strict=True))
        return ClusterView("one", self.leader, 7, is_ready=True, members=members)


_AGREEING = {"two": NodeReport(down=("four",)), "three": NodeReport(down=("four",))}


def _way(reports: dict[str, NodeReport], node: Any) -> Any:
    def report() -> NodeReport:
        if node.name not in reports:
            raise DeviceUnavailableError(f"node {node.name} is down")
        return reports[node.name]

    return SimpleNamespace(
        name=node.name,
        is_unreachable=node.name not in reports,
        disk_usage=lambda: DiskUsage(1, 2),
        report=report,
    )


async def _out(
    region: _Region, *, reports: dict[str, NodeReport] = _AGREEING
) -> tuple[ServiceContext, list[str]]:
    """Which nodes are out after a while."""
    gateway = gateway_of(region)
    index: Any = gateway.index
    for name in NAMES:
        commit_id = gateway.random.token_bytes(ID_SIZE_BYTES)
        await gateway.commits.commit(ChangeClusterNode(commit_id, name, f"{name}:9002"))
    with index.snapshot() as snapshot:
        nodes = cluster_nodes(snapshot)
    members = Members("one", partial(_way, reports))
    members.update(nodes)
    own = LocalState(lambda: DiskUsage(1, 2), lambda: True, RepairMetrics())
    deciding = asyncio.ensure_future(
        mark_nodes_out(gateway, index, members, DownNodeTracker(60.0, 0.85), own)
    )
    for _ in range(3):
        await _await_rounds(region)
        gateway.clock.now_ms += 61_000  # type: ignore[attr-defined]
    await _await_rounds(region)
    deciding.cancel()
    with index.snapshot() as snapshot:
        return gateway, [node.name for node in cluster_nodes(snapshot) if node.is_out]


async def _await_rounds(region: _Region) -> None:
    """Returns once a whole round of the watch has run."""
    wanted = region.view_count + 2
    await wait_until_async(lambda: region.view_count >= wanted)


@pytest.fixture(autouse=True)
def _check_periodically(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(failure_detection, "POLL_INTERVAL_S", 0.01)


def test_the_node_that_leads_takes_another_one_for_out() -> None:
    """Others leave it to that one."""
    assert asyncio.run(_out(_Region()))[1] == ["four"]
    follower = _Region()
    follower.leader = "two"
    assert asyncio.run(_out(follower))[1] == []


@pytest.mark.parametrize(
    ("reports", "out"),
    [
        ({}, []),
        ({"two": NodeReport(), "three": NodeReport()}, []),
        ({"two": NodeReport(), "three": NodeReport(down=("four",))}, ["four"]),
        (
            {"two": NodeReport(), "three": NodeReport(), "four": NodeReport(has_storage=False)},
            ["four"],
        ),
    ],
    ids=["no blob port", "others reach it", "majority", "no usable device"],
)
def test_the_view_of_the_leader_alone_marks_no_node_as_out(
    reports: dict[str, NodeReport], out: list[str]
) -> None:
    """Most live nodes must agree, unless the node itself reports that it has no storage."""
    region = _Region()
    region.roles = ("leader", "follower", "follower", "follower")
    assert asyncio.run(_out(region, reports=reports))[1] == out
