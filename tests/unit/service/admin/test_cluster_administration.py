"""Who comes into a region of several nodes, and who goes."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from rucket.model.errors import InvalidArgument, InvalidRequest, NoSuchNode, RegionNeedsNode
from rucket.model.names import ID_SIZE_BYTES
from rucket.model.records import NodeState
from rucket.service.admin.cluster_administration import (
    MAINTENANCE_S_MAX,
    add_node,
    announce_maintenance,
    get_cluster_view,
    list_nodes,
    remove_node,
)
from rucket.state.commands import ChangeClusterNode
from tests.unit.cluster_fakes import MEMBERS, FakeCluster, gateway_of

if TYPE_CHECKING:
    from rucket.service.context import ServiceContext


async def _region() -> ServiceContext:
    """A gateway of a region of which each node has said where it is."""
    gateway = gateway_of(FakeCluster())
    for number, name in enumerate(MEMBERS, 1):
        await _start(gateway, name, f"10.0.0.{number}:9002")
    return gateway


async def _start(gateway: ServiceContext, name: str, address: str) -> None:
    """Has a node say where it is."""
    commit_id = gateway.random.token_bytes(ID_SIZE_BYTES)
    await gateway.commits.commit(ChangeClusterNode(commit_id, name, address))


@pytest.mark.parametrize(
    ("address", "error", "message"),
    [
        ("four.example:9002", InvalidArgument, "'four.example' is not an IP address"),
        ("10.0.0.4", InvalidArgument, "is not a valid HOST:PORT address"),
        ("10.0.0.4:65535", InvalidArgument, "two consecutive ports"),
        ("10.0.0.4:99999", InvalidArgument, "is not between 1 and 65535"),
        ("10.0.0.3:9002", InvalidRequest, "three at 10.0.0.3:9002 is already in the cluster"),
        (
            "10.0.0.3:9003",
            InvalidRequest,
            "three at 10.0.0.3:9002 already uses that port",
        ),
        (
            "10.0.0.3:9001",
            InvalidRequest,
            "three at 10.0.0.3:9002 already uses that port",
        ),
    ],
)
async def test_a_node_is_only_added_where_others_can_reach_it(address, error, message) -> None:
    """All of them would try, at once."""
    gateway = await _region()

    with pytest.raises(error, match=message):
        await add_node(gateway, "four", address, may_vote=True, is_planned=False)

    assert [node.name for node in await list_nodes(gateway)] == [*MEMBERS]


async def test_a_node_is_shown_as_soon_as_it_is_added() -> None:
    """Though nobody has reached it yet, and with its address as all write it."""
    gateway = await _region()

    await add_node(gateway, "four", "localhost:9002", may_vote=True, is_planned=False)

    added = (await list_nodes(gateway))[-1]
    assert (added.name, added.address, added.role) == ("four", "127.0.0.1:9002", "unreachable")


async def test_a_node_that_answers_isnt_dropped_for_one_that_doesnt() -> None:
    """Three are counted, but two would be there."""
    gateway = await _region()
    await add_node(gateway, "four", "10.0.0.4:9002", may_vote=True, is_planned=False)

    with pytest.raises(RegionNeedsNode, match=r"needs 3\. Start four first"):
        await remove_node(gateway, "three", is_lost=False, is_planned=True)
    await _start(gateway, "four", "10.0.0.4:9002")
    with pytest.raises(RegionNeedsNode, match="cannot be reached: four"):
        await remove_node(gateway, "three", is_lost=True, is_planned=False)

    assert (await remove_node(gateway, "three", is_lost=False, is_planned=True)).is_there
    assert not (await remove_node(gateway, "four", is_lost=False, is_planned=False)).is_there
    await remove_node(gateway, "four", is_lost=True, is_planned=False)
    assert [node.name for node in await list_nodes(gateway)] == [*MEMBERS]


async def test_enough_nodes_stay_that_may_decide() -> None:
    """One without a vote doesn't make up for one that has it."""
    gateway = await _region()
    await add_node(gateway, "four", "10.0.0.4:9002", may_vote=False, is_planned=False)
    await _start(gateway, "four", "10.0.0.4:9002")

    with pytest.raises(RegionNeedsNode, match="three is one of 3 voters"):
        await remove_node(gateway, "three", is_lost=False, is_planned=False)

    await remove_node(gateway, "four", is_lost=False, is_planned=False)


async def test_a_node_that_has_left_says_so() -> None:
    """Nobody talks to it any more, and it can't know more than that from them."""
    gateway = await _region()
    await add_node(gateway, "four", "10.0.0.4:9002", may_vote=True, is_planned=False)
    await _start(gateway, "four", "10.0.0.4:9002")
    await remove_node(gateway, MEMBERS[0], is_lost=False, is_planned=False)
    assert (await get_cluster_view(gateway)).trouble == ""
    commit_id = gateway.random.token_bytes(ID_SIZE_BYTES)
    await gateway.commits.commit(ChangeClusterNode(commit_id, MEMBERS[0], state=NodeState.GONE))
    assert isinstance(gateway.cluster, FakeCluster)
    gateway.cluster.lost = "3 of 3 members are there"

    assert "has left its cluster" in (await get_cluster_view(gateway)).trouble


async def test_announced_maintenance_is_shown_until_it_is_over() -> None:
    """By its end, or because its time is up."""
    gateway = await _region()

    until_ms = await announce_maintenance(gateway, "two", 7200)
    assert until_ms == gateway.clock.wall_ms() + 7_200_000
    assert (await get_cluster_view(gateway)).maintenance == {"two": until_ms}
    assert [node.maintenance_until_ms for node in await list_nodes(gateway)] == [0, until_ms, 0]

    gateway.clock.now_ms = until_ms
    assert (await get_cluster_view(gateway)).maintenance == {}
    await announce_maintenance(gateway, "two", 60)
    assert await announce_maintenance(gateway, "two", 0) == 0
    assert (await get_cluster_view(gateway)).maintenance == {}


async def test_maintenance_is_refused_of_nobody_and_for_ever() -> None:
    """With the reason."""
    gateway = await _region()
    with pytest.raises(NoSuchNode):
        await announce_maintenance(gateway, "four", 60)
    for duration_s in (-1, MAINTENANCE_S_MAX + 1, float("nan")):
        with pytest.raises(InvalidArgument, match="between 0 and 30 days"):
            await announce_maintenance(gateway, "two", duration_s)


async def test_nodes_that_are_out_are_shown() -> None:
    """Others keep what they should, until they are back."""
    gateway = await _region()
    commit_id = gateway.random.token_bytes(ID_SIZE_BYTES)
    await gateway.commits.commit(ChangeClusterNode(commit_id, "three", is_out=True))

    assert (await get_cluster_view(gateway)).out == ("three",)
    assert [node.is_out for node in await list_nodes(gateway)] == [False, False, True]
