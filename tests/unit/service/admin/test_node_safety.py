"""The checks before a node is stopped, destroyed or removed by force."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from typing import TYPE_CHECKING, override

import pytest

from rucket.jobs.delivery.event_delivery import STREAM as EVENT_STREAM
from rucket.model.errors import LogPositionLostError, RegionNeedsNode
from rucket.model.names import ID_SIZE_BYTES
from rucket.model.records import NodeState, StreamPosition
from rucket.ports.cluster import BlobRedundancy, ClusterView, MemberView
from rucket.ports.log import LogEntry
from rucket.service.admin import node_safety
from rucket.service.admin.cluster_administration import remove_node
from rucket.service.admin.node_safety import Check, check_nodes
from rucket.service.admin.redundancy_survey import Survey
from rucket.state.commands import (
    ChangeClusterNode,
    CreateBucket,
    NoteStream,
    PutObject,
    encode_command,
)
from rucket.state.rows import cluster_nodes
from tests.unit.cluster_fakes import FakeCluster, FakeRepairBacklog, gateway_of
from tests.unit.state.applied_log import an_id, in_blobs, metadata

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.service.context import ServiceContext

SIX = ("a", "b", "c", "d", "e", "f")


class _Cluster(FakeCluster):
    """Reachable nodes, of which the first three are voters."""

    def __init__(self, names: Sequence[str]) -> None:
        super().__init__()
        self.roles = {name: "follower" if name in names[:3] else "learner" for name in names}
        self._voters = names[:3]

    @override
    async def view(self) -> ClusterView:
        members = tuple(
            MemberView(name, role, 0, is_voter=name in self._voters)
            for name, role in self.roles.items()
        )
        return ClusterView("a", "a", 7, is_ready=True, members=members)


class _Backlog(FakeRepairBacklog):
    def __init__(self, names: Sequence[str], diskless: Sequence[str]) -> None:
        self._names = names
        self._diskless = diskless
        self.frozen: set[str] = set()
        self._failed: set[str] = set()

    @override
    def health(self) -> dict[str, str]:
        return {name: "failed" if name in self._failed else "healthy" for name in self._names}

    @override
    def writable_nodes(self) -> set[str]:
        self._failed = self.frozen  # A request that times out marks the node as down.
        return set(self._names) - set(self._diskless) - self.frozen


class _Log:
    """Commits commands, and keeps them for readers of the log."""

    def __init__(self, commits) -> None:
        self._commits = commits
        self._entries: list[LogEntry] = []
        self.is_truncated = False

    async def commit(self, command):
        self._entries.append(LogEntry(len(self._entries) + 1, 0, encode_command(command)))
        return await self._commits.commit(command)

    def read(self, after, last, _size_bytes_max):
        if self.is_truncated:
            raise LogPositionLostError(after, last)
        return self._entries[after : after + 1]

    def close(self) -> None:
        pass


async def _gateway(cluster: _Cluster, diskless: Sequence[str] = ()) -> ServiceContext:
    names = list(cluster.roles)
    gateway = gateway_of(cluster)
    log = _Log(gateway.commits)
    gateway = replace(
        gateway, commits=log, open_log=lambda: log, repair_backlog=_Backlog(names, diskless)
    )
    for number, name in enumerate(names, 1):
        await _change(gateway, name, address=f"10.0.0.{number}:9002")
    return gateway


async def _change(gateway: ServiceContext, name: str, **fields) -> None:
    commit_id = gateway.random.token_bytes(ID_SIZE_BYTES)
    await gateway.commits.commit(ChangeClusterNode(commit_id, name, **fields))


def _states(gateway: ServiceContext) -> dict[str, NodeState]:
    with gateway.index.snapshot() as snapshot:
        return {node.name: node.state for node in cluster_nodes(snapshot)}


def _store_one_blob(monkeypatch: pytest.MonkeyPatch, concurrent_count: int = 1) -> None:
    """Each of six nodes has a fragment of a 4+2 blob. Concurrent surveys end together."""
    barrier = asyncio.Barrier(concurrent_count)

    async def survey(gateway, is_finding, _count_max, excluded) -> Survey:
        held = {name for name, state in _states(gateway).items() if state is not NodeState.GONE}
        blob = BlobRedundancy(bytes(16), 4, 6, len(held), len(held - set(excluded)), True)  # noqa: FBT003
        await barrier.wait()
        return Survey((blob,) if is_finding(blob) else (), 1, None)

    monkeypatch.setattr(node_safety, "survey", survey)


async def test_a_replaced_voter_does_not_count_until_it_votes_again() -> None:
    """The node is reachable under the voter's name, but it is a learner without the Raft log."""
    cluster = _Cluster(SIX[:3])
    gateway = await _gateway(cluster)
    assert (await check_nodes(gateway, ["b"], Check.STOP)).is_safe

    cluster.roles["c"] = "learner"

    (reason,) = (await check_nodes(gateway, ["b"], Check.STOP)).reasons
    assert "Only 1 of 3 voters" in reason
    assert "Wait until c can vote" in reason
    assert (await check_nodes(gateway, ["c"], Check.STOP)).is_safe


async def test_a_frozen_voter_does_not_count_although_its_raft_connection_is_open() -> None:
    gateway = await _gateway(_Cluster(SIX))
    assert isinstance(gateway.repair_backlog, _Backlog)
    gateway.repair_backlog.frozen = {"c"}

    (reason,) = (await check_nodes(gateway, ["b"], Check.STOP)).reasons
    assert "Only 1 of 3 voters" in reason
    assert "Start c first" in reason
    assert (await check_nodes(gateway, ["c"], Check.STOP)).is_safe


async def test_a_removed_voter_does_not_count_although_it_still_runs() -> None:
    """The operator may erase a removed node at any moment."""
    gateway = await _gateway(_Cluster(SIX))
    await _change(gateway, "c", state=NodeState.GONE)

    (reason,) = (await check_nodes(gateway, ["b"], Check.STOP)).reasons
    assert "Wait until another node replaces c as a voter" in reason


async def test_a_node_without_a_usable_device_does_not_count_for_the_write_quorum() -> None:
    """That node itself may be stopped, because the operator must restart it to repair it."""
    gateway = await _gateway(_Cluster(SIX[:3]), diskless=["c"])
    (reason,) = (await check_nodes(gateway, ["b"], Check.STOP)).reasons
    assert "Only 1 of the nodes would accept replicas" in reason
    assert "If a node is full, free up or add disk space" in reason

    gateway = await _gateway(_Cluster(SIX[:3]), diskless=["b", "c"])
    assert (await check_nodes(gateway, ["c"], Check.STOP)).is_safe


async def test_concurrent_forced_removals_do_not_rely_on_each_other(monkeypatch) -> None:
    """Each removal is safe alone, and all three together would destroy the blob."""
    _store_one_blob(monkeypatch, concurrent_count=3)
    gateway = await _gateway(_Cluster(SIX))

    results = await asyncio.gather(
        *(remove_node(gateway, name, is_lost=True, is_planned=False) for name in "def"),
        return_exceptions=True,
    )

    refused = {
        name
        for name, result in zip("def", results, strict=True)
        if isinstance(result, RegionNeedsNode)
    }
    assert len(refused) >= 2
    assert _states(gateway) == {
        name: NodeState.MEMBER if name in {*"abc", *refused} else NodeState.GONE for name in SIX
    }


async def test_a_forced_removal_does_not_rely_on_a_leaving_node(monkeypatch) -> None:
    """The leaving node may be in the middle of its own forced removal."""
    _store_one_blob(monkeypatch)
    gateway = await _gateway(_Cluster(SIX))
    await _change(gateway, "e", state=NodeState.LEAVING)

    with pytest.raises(RegionNeedsNode, match="excludes nodes that are leaving: e"):
        await remove_node(gateway, "f", is_lost=True, is_planned=False)
    await remove_node(gateway, "e", is_lost=True, is_planned=True)
    assert _states(gateway)["e"] is NodeState.LEAVING
    await remove_node(gateway, "e", is_lost=True, is_planned=False)

    assert (_states(gateway)["e"], _states(gateway)["f"]) == (NodeState.GONE, NodeState.MEMBER)


def _verdict_after(monkeypatch, event, check=Check.DESTROY):
    """Checks node f. `event` happens after the scan has passed the last row."""
    name = "survey_for_stop" if check is Check.STOP else "survey"
    scan = getattr(node_safety, name)

    async def survey(gateway, *arguments, **options):
        found = await scan(gateway, *arguments, **options)
        await event(gateway)
        return found

    async def scenario():
        return await check_nodes(await _gateway(_Cluster(SIX)), ["f"], check)

    monkeypatch.setattr(node_safety, name, survey)
    monkeypatch.setattr("rucket.service.admin.redundancy_survey.RECHECK_DELAYS_S", ())
    return asyncio.run(scenario())


@pytest.mark.parametrize("check", Check)
@pytest.mark.parametrize("remaining_count", [0, 3])
def test_a_blob_that_is_added_behind_the_scan_is_checked(monkeypatch, check, remaining_count):
    def redundancy(blob_ids, *_):
        counts = 1, 3, remaining_count + 1, remaining_count
        return [BlobRedundancy(each, *counts, is_affected=True) for each in blob_ids]

    async def write(gateway):
        backlog = gateway.repair_backlog
        backlog.redundancy = backlog.redundancy_on_holders = redundancy
        await gateway.commits.commit(CreateBucket(an_id(1), "bucket", "owner", ""))
        await gateway.commits.commit(PutObject(an_id(2), 1, "new", metadata(), in_blobs(7)))

    verdict = _verdict_after(monkeypatch, write, check)

    assert (verdict.is_safe, verdict.checked_blobs) == (bool(remaining_count), 1)
    assert [each.key for each in verdict.objects] == ([] if remaining_count else ["new"])


async def _freeze_learner(gateway):
    gateway.repair_backlog.frozen = {"e"}


async def _remove_learner(gateway):
    await _change(gateway, "e", state=NodeState.GONE)


async def _truncate_log(gateway):
    await _change(gateway, "e", weight=2.0)
    gateway.commits.is_truncated = True


async def _lose_quorum(gateway):
    gateway.cluster.lost = "no leader"


@pytest.mark.parametrize(
    ("event", "reason"),
    [
        (_freeze_learner, "e became unavailable"),
        (_remove_learner, "e became unavailable"),
        (_truncate_log, "The log no longer has"),
        (_lose_quorum, "cannot reach a quorum"),
    ],
)
def test_a_check_fails_if_its_counts_may_be_outdated(monkeypatch, event, reason):
    verdict = _verdict_after(monkeypatch, event)

    assert not verdict.is_safe
    assert reason in verdict.reasons[0]


@pytest.mark.parametrize("stream", [EVENT_STREAM, "notifications/hook:webhook"])
async def test_the_last_node_with_undelivered_events_is_not_safe_to_destroy(stream) -> None:
    gateway, holders = await _gateway(_Cluster(SIX)), {"e", "f"}
    gateway.repair_backlog.has_peer_with_log = lambda names, _: not holders.isdisjoint(names)
    await gateway.commits.commit(NoteStream(bytes(ID_SIZE_BYTES), stream, StreamPosition(1, 0), ()))
    gateway.open_log().is_truncated = True
    assert (await check_nodes(gateway, ["f"], Check.DESTROY)).is_safe

    await _change(gateway, "e", state=NodeState.LEAVING)

    (reason,) = (await check_nodes(gateway, ["f"], Check.DESTROY)).reasons
    assert "undelivered events" in reason
    assert (await check_nodes(gateway, ["f"], Check.STOP)).is_safe
    gateway.open_log().is_truncated = False
    assert (await check_nodes(gateway, ["f"], Check.DESTROY)).is_safe
