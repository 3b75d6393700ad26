"""A cluster in three zones, of which one is lost, while clients write and read."""

from __future__ import annotations

from collections import Counter
from contextlib import ExitStack
from typing import TYPE_CHECKING

import pytest

from rucket.cluster.placement import Policy, Rule
from rucket.cluster.replicated_blobs import FRAGMENTS
from rucket.model.names import BlobId
from rucket.state.cluster_version import NEWEST
from rucket.store.blobs.blob_ids import coding_of
from tests.simulation.cluster import run
from tests.simulation.cluster.limits import small_limits
from tests.simulation.cluster.redundancy import blobs_of_rows
from tests.simulation.cluster.run import Cluster, Plan
from tests.simulation.consensus import cluster
from tests.simulation.consensus.cluster import replaced
from tests.simulator.trace import Trace

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tests.simulation.cluster.node_world import NodeWorld

NAMES = ("a", "b", "c", "d", "e", "f", "g", "h", "i")
POLICY = Policy(Rule.ZONE_AWARE, 3, is_nested=True)
ZONE_COUNT = ZONE_SIZE = 3
_LOOK_S = 1.0
_LOOKS_MAX = 60


class _Zones(Cluster):
    """Nodes that know of their zones only when they are told to."""

    def __init__(self, seed: int) -> None:
        plan = Plan(
            node_count=len(NAMES),
            client_count=2,
            request_count=30,
            inline_size_bytes_max=0,
            packed_size_bytes_max=0,
            fragments_from_bytes=100,
            crash_pause_s_max=1000.0,
            has_short_journals=False,
            grows=False,
            shrinks=False,
        )
        super().__init__(seed, Trace(None), plan)
        for number, node in enumerate(self.nodes.values()):
            node.described.location = f"zone={number // ZONE_SIZE}"
            node.described.placement = Rule.ZONE_AWARE

    def zone(self, number: int) -> list[NodeWorld]:
        """The nodes in a zone."""
        return list(self.nodes.values())[number * ZONE_SIZE :][:ZONE_SIZE]

    async def _live(self) -> None:
        for node in self.nodes.values():
            node.start()
        await self._until_answered(self._new_s3_client("first").create_bucket)
        working = [self.client_tasks.spawn(each.run(30), each.name) for each in self._clients]
        await self.client_tasks.sleep(1.0)
        assert not any(policy.is_nested for policy in self._policies())
        self.versions.update(dict.fromkeys(NAMES, NEWEST))
        for each in working:
            await each
        self._is_peace = True
        await self._read_all()
        await self._until_agreed()
        await self._until_answered(self._are_voters_spread)
        await self._until_answered(self._is_spread)
        await self._until_repaired()
        assert await self._is_spread()

        lost = self.zone(self._random.randrange(ZONE_COUNT))
        self.reads_may_break_off = True
        for node in lost:
            node.retire()
        await self._read_all()
        await self._last_client.run(10)
        await self._read_all()
        for node in lost:
            node.is_retired = False
            node.start()
        await self._until_repaired()
        self.reads_may_break_off = False
        await self._check_what_is_stored()
        await self._read_all()

    def _policies(self) -> Iterator[Policy]:
        for node in self.nodes.values():
            served = node.serving_blobs()
            if served is not None:
                yield node.members_of(served[0]).map.policy

    async def _are_voters_spread(self) -> bool:
        """Whether no zone has a majority, as the node that leads sees it."""
        logs = [node.log for node in self.nodes.values() if node.log is not None]
        return any(
            max(
                Counter(
                    NAMES.index(member.name) // ZONE_SIZE
                    for member in log.view().members
                    if member.role in {"leader", "follower"}
                ).values()
            )
            <= 2
            for log in logs
            if log.leads
        )

    async def _until_agreed(self) -> None:
        for _ in range(_LOOKS_MAX):
            if set(self._policies()) == {POLICY}:
                return
            await self.client_tasks.sleep(_LOOK_S)
        pytest.fail(f"after {_LOOKS_MAX} s the nodes go by {list(self._policies())}")

    async def _is_spread(self) -> bool:
        """Whether no zone has more of a blob than may be lost, once those are written anew that
        were stored before the nodes knew of zones.
        """
        first = self.nodes["a"]
        served = first.serving_blobs()
        assert served is not None
        cluster_map = first.members_of(served[0]).map
        assert cluster_map.profile_for(FRAGMENTS) == (6, 3)
        for raw_id in blobs_of_rows(first):
            coding = coding_of(BlobId(raw_id))
            if coding is None:
                holders = cluster_map.holders(BlobId(raw_id))
            else:
                holders = cluster_map.fragment_holders(BlobId(raw_id), sum(coding))
            shares = Counter(NAMES.index(name) // ZONE_SIZE for name in holders)
            if max(shares.values()) > (1 if coding is None else coding[1]):
                return False
            self.counts["copied" if coding is None else "in fragments"] += 1
        return True


@pytest.mark.parametrize("seed", [0])
def test_a_cluster_in_three_zones_bears_the_loss_of_one(seed: int) -> None:
    """After it has gone over to them, with all that it had, while clients went on."""
    with ExitStack() as stack:
        stack.enter_context(small_limits(has_short_journals=False))
        for module in (run, cluster):
            stack.enter_context(replaced(module, "NODES", NAMES))
        zones = _Zones(seed)
        zones.carry_out()
        assert zones.counts["written anew"], "nine nodes in one place have 7+2"
        assert zones.counts["copied"]
        assert zones.counts["in fragments"]
