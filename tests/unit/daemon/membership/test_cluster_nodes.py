"""The nodes of a region, as its processes read them."""

from __future__ import annotations

import asyncio
import dataclasses
import re
from types import SimpleNamespace
from typing import TYPE_CHECKING

import msgspec

from rucket.cluster.placement import Rule
from rucket.config.tables.cluster import ClusterSettings
from rucket.daemon.membership import cluster_nodes as region_nodes_module
from rucket.daemon.membership.cluster_nodes import (
    current_nodes,
    publish_node_settings,
    read_cluster,
)
from rucket.model.records import NodeState, PlacementChoice, StreamPosition
from rucket.ports.cluster import ClusterView, MemberView
from rucket.state.commands import ChangeClusterNode, NoteStream
from rucket.state.rows import agreed_placement, cluster_nodes
from tests.unit.fakes import Node

if TYPE_CHECKING:
    import pytest

PEERS = ("a=10.0.0.1:9002", "b=10.0.0.2:9002", "c=10.0.0.3:9002")


async def test_a_node_at_an_address_that_is_none_keeps_nobody_from_their_work() -> None:
    """Earlier versions took such a one, and no process of the region could live with it."""
    cluster = ClusterSettings(node_id="a", peers=PEERS, secret="x" * 32)

    node = Node()
    for name, address in (("d", "d.example:9002"), ("e", "10.0.0.5:9002")):
        await node.commits.commit(ChangeClusterNode(name.encode() * 16, name, address))

    assert [each.name for each in current_nodes(node.index, cluster)] == ["a", "b", "c", "e"]


def test_a_slip_in_the_name_of_a_peer_is_found(
    caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The region has begun long ago, and nobody has that name."""
    cluster = ClusterSettings(node_id="a", peers=PEERS, secret="x" * 32)

    async def scenario() -> None:
        node = Node()
        for name in ("a", "bb", "c"):
            address = f"10.0.0.{ord(name[0]) - 96}:9002"
            command = ChangeClusterNode((name * 16).encode()[:16], name, address, "", 1.0)
            await node.commits.commit(command)
        surplus = SimpleNamespace(is_drained=False)
        described = publish_node_settings(node.gateway, node.index, cluster, surplus)
        describing = asyncio.ensure_future(described)
        for _ in range(3):
            await asyncio.sleep(0.05)
            node.clock.now_ms += 61_000
        describing.cancel()

    monkeypatch.setattr(region_nodes_module, "POLL_INTERVAL_S", 0.01)
    asyncio.run(scenario())

    assert caplog.text.count("cluster.peers lists b, but that node has never joined") == 1


def test_a_node_publishes_its_location_and_placement(
    caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster = ClusterSettings(
        node_id="a",
        peers=PEERS,
        secret="x" * 32,
        location="zone=z,host=h",
        placement=Rule.ZONE_AWARE,
        copies=4,
    )

    async def scenario() -> None:
        node = Node()

        async def describe(cluster: ClusterSettings) -> tuple[str, PlacementChoice | None]:
            surplus = SimpleNamespace(is_drained=False)
            described = publish_node_settings(node.gateway, node.index, cluster, surplus)
            describing = asyncio.ensure_future(described)
            await asyncio.sleep(0.2)
            describing.cancel()
            with node.index.snapshot() as snapshot:
                (row,) = [each for each in cluster_nodes(snapshot) if each.name == "a"]
                return row.location, agreed_placement(snapshot).choice

        assert read_cluster(node.index, cluster).policy is None
        wanted = PlacementChoice("zone-aware", 4, is_per_disk=True)
        assert await describe(cluster) == ("zone=z,host=h", wanted)
        assert read_cluster(node.index, cluster).policy[:4] == (Rule.ZONE_AWARE, 4, True, True)

        await node.commits.commit(ChangeClusterNode(b"b" * 16, "b", "10.0.0.2:9002"))
        assert await describe(cluster.model_copy(update={"copies": 2})) == ("zone=z,host=h", wanted)

    monkeypatch.setattr(region_nodes_module, "POLL_INTERVAL_S", 0.01)
    asyncio.run(scenario())
    assert re.search("placement 2 copies, zone-aware.*but the cluster uses 4 copies", caplog.text)


async def test_a_node_that_leaves_is_gone_once_nobody_needs_its_blobs_or_its_vote(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The others cut the links to a node that is gone, and may be too few to decide without it."""
    cluster = ClusterSettings(node_id="a", peers=PEERS, secret="x" * 32)

    monkeypatch.setattr(region_nodes_module, "POLL_INTERVAL_S", 0.01)
    node = Node()
    region = _RegionSeen()
    gateway = dataclasses.replace(node.gateway, cluster=region)
    command = ChangeClusterNode(bytes(16), "a", "10.0.0.1:9002", "", 1.0)
    await node.commits.commit(msgspec.structs.replace(command, state=NodeState.LEAVING))

    async def state_after(*, is_drained: bool, is_voter: bool) -> NodeState:
        region.is_voter = is_voter
        surplus = SimpleNamespace(is_drained=is_drained)
        describing = asyncio.ensure_future(
            publish_node_settings(gateway, node.index, cluster, surplus)
        )
        await asyncio.sleep(0.05)
        describing.cancel()
        return current_nodes(node.index, cluster, voters=["a"])[0].state

    assert await state_after(is_drained=True, is_voter=True) is NodeState.LEAVING
    assert await state_after(is_drained=False, is_voter=False) is NodeState.LEAVING
    assert await state_after(is_drained=True, is_voter=False) is NodeState.GONE


async def test_a_drained_node_stays_until_another_node_has_its_undelivered_events(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(region_nodes_module, "POLL_INTERVAL_S", 0.01)
    cluster, node = ClusterSettings(node_id="a", peers=PEERS, secret="x" * 32), Node()
    leaving = ChangeClusterNode(bytes(16), "a", "10.0.0.1:9002", "", 1.0, state=NodeState.LEAVING)
    await node.commits.commit(leaving)
    await node.commits.commit(NoteStream(b"n" * 16, "events", StreamPosition(1, 0), ()))
    states = []

    def state() -> NodeState:
        return current_nodes(node.index, cluster, voters=["a"])[0].state

    def has_peer_with_log(*_: object) -> bool:
        states.append(state())
        return len(states) > 2

    backlog = SimpleNamespace(has_peer_with_log=has_peer_with_log)
    gateway = dataclasses.replace(node.gateway, cluster=_RegionSeen(), repair_backlog=backlog)
    surplus = SimpleNamespace(is_drained=True)
    task = asyncio.ensure_future(publish_node_settings(gateway, node.index, cluster, surplus))
    while state() is not NodeState.GONE and not task.done():
        await asyncio.sleep(0.01)
    task.cancel()

    assert states == [NodeState.LEAVING] * 3


class _RegionSeen:
    """The `Region` port: what node a sees of itself."""

    is_voter = False

    async def read_barrier(self) -> None:
        """Everything is there."""

    async def view(self) -> ClusterView:
        """Of node a alone."""
        own = MemberView("a", "follower", None, is_voter=self.is_voter)
        return ClusterView("a", "b", 1, is_ready=True, members=(own,))


async def test_a_node_that_is_gone_is_talked_to_while_its_vote_is_needed() -> None:
    """As one that was removed by force, until another one votes in its place."""
    cluster = ClusterSettings(node_id="a", peers=PEERS, secret="x" * 32)

    node = Node()
    for name in "abcd":
        address = f"10.0.0.{ord(name) - 96}:9002"
        await node.commits.commit(ChangeClusterNode(name.encode() * 16, name, address))
    await node.commits.commit(ChangeClusterNode(bytes(16), "b", state=NodeState.GONE))

    def names(*voters: str) -> list[str]:
        return [each.name for each in current_nodes(node.index, cluster, voters)]

    assert names("a", "b", "c") == ["a", "b", "c", "d"]
    assert names("a", "c") == ["a", "c", "d"]
