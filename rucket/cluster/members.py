"""The nodes of the cluster, as a process uses them for blobs: the placement, and a client for each
node.

They change while the process runs: callers ask each time.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec

from rucket.cluster.placement import GROUP_COUNT, ClusterMap, Policy, Rule
from rucket.model.records import NodeState
from rucket.store.blobs.blob_ids import coding_of

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence
    from collections.abc import Set as AbstractSet

    from rucket.model.names import BlobId
    from rucket.model.records import ClusterNode
    from rucket.ports.clock import Clock
    from rucket.ports.copies import Member

LEAVING_GRACE_S: Final = 5.0
"""How long a node still counts for write quorums after it has begun to leave.

Uploads in flight therefore succeed. Their commits arrive before the node first scans its blobs for
the move, which is `rucket.cluster.blobs.surplus_removal.SETTLED_S` after the change.
"""


def counted_nodes(nodes: Iterable[ClusterNode], *, with_out: bool = False) -> list[ClusterNode]:
    """The nodes that placement counts on: those that are out keep nothing until they are back. All
    that a `ClusterMap` doesn't go by is left out of them.
    """
    return [
        msgspec.structs.replace(node, is_out=False, maintenance_until_ms=0)
        for node in nodes
        if with_out or not node.is_out
    ]


def holders_of(cluster_map: ClusterMap, blob_id: BlobId) -> Sequence[str]:
    """The nodes that should have copies of a blob, or its fragments by number; empty for one that
    there are too few nodes for.
    """
    profile = coding_of(blob_id)
    if profile is None:
        return cluster_map.holders(blob_id)
    return cluster_map.fragment_holders(blob_id, sum(profile))


class Members:
    """All nodes. Any thread may ask; one changes them.

    Args:
        rule: what copies are spread over until the cluster has agreed on a policy.
        clock: measures `LEAVING_GRACE_S`. Without a clock, there is no grace period.

    Attributes:
        others: the ways to all other nodes that aren't gone.
        full_map: `map` as it is when nodes that are out count as well.
        is_moving: whether what others have enough copies of is to be moved to where it should be.
    """

    def __init__(
        self,
        own: str,
        connect: Callable[[ClusterNode], Member],
        rule: Rule = Rule.REPLICATED,
        clock: Clock | None = None,
    ) -> None:
        self.own = own
        self.map = ClusterMap(())
        self.others: tuple[Member, ...] = ()
        self.full_map = self.map
        self.is_moving = True
        self._connect = connect
        self._first_policy = Policy(rule)
        self._nodes: dict[str, ClusterNode] = {}
        self._by_name: dict[str, Member] = {}
        self._clock = clock
        self._staying: frozenset[str] = frozenset()
        self._counted_until_s: dict[str, float] = {}

    def update(self, nodes: Iterable[ClusterNode], policy: Policy | None = None) -> list[Member]:
        """Takes note of all nodes that aren't gone.

        Args:
            nodes: with where they are, and how much of all they keep.
            policy: what the cluster has agreed on; None: nothing yet.

        Returns:
            The ways that aren't used any more, for the caller to close.
        """
        known = {node.name: node for node in nodes}
        policy = policy or self._first_policy
        if known == self._nodes and policy == self.map.policy:
            return []
        by_name: dict[str, Member] = {}
        for name, node in sorted(known.items()):
            if name == self.own:
                continue
            before = self._nodes.get(name)
            is_same = before is not None and before.address == node.address
            by_name[name] = self._by_name[name] if is_same else self._connect(node)
        unused = [each for name, each in self._by_name.items() if by_name.get(name) is not each]
        self._nodes, self._by_name = known, by_name
        self.others = tuple(by_name.values())
        self._note_leaving(known)
        self.full_map = ClusterMap(counted_nodes(known.values(), with_out=True), policy)
        cluster_map = ClusterMap(counted_nodes(known.values()), policy)
        if cluster_map != self.map:
            self.map = cluster_map
        return unused

    def _note_leaving(self, known: dict[str, ClusterNode]) -> None:
        if self._clock is not None:
            new_until_s = self._clock.monotonic_s() + LEAVING_GRACE_S
            until_s = self._counted_until_s | dict.fromkeys(self._staying, new_until_s)
            self._counted_until_s = {
                name: until_s[name]
                for name, node in known.items()
                if node.state is NodeState.LEAVING and name in until_s
            }
        self._staying = frozenset(
            name for name, node in known.items() if node.state is NodeState.MEMBER
        )

    def is_staying(self, name: str) -> bool:
        """Whether a node belongs to the cluster and is not leaving."""
        return name in self._staying

    def count_staying(self, names: AbstractSet[str]) -> int:
        """How many of the nodes count for a write quorum.

        A leaving node does not count after `LEAVING_GRACE_S`, because the node may be destroyed as
        soon as it has moved the blobs that it has found.
        """
        staying = names & self._staying
        if len(staying) == len(names) or self._clock is None:
            return len(staying)
        now_s, until_s = self._clock.monotonic_s(), self._counted_until_s
        return len(staying) + sum(now_s < until_s.get(name, now_s) for name in names - staying)

    @property
    def out(self) -> frozenset[str]:
        """The nodes that are marked out. A node without a usable device is out, but responds."""
        return frozenset(name for name, node in self._nodes.items() if node.is_out)

    def of(self, names: Iterable[str]) -> list[Member]:
        """The ways to some nodes, in this order; without this one, and those that are gone."""
        by_name = self._by_name
        return [by_name[name] for name in names if name in by_name]

    def others_for(self, blob_id: BlobId) -> list[Member]:
        """The ways to all others: the healthy ones first, and of these those that should have a
        blob, or a fragment of it.
        """
        is_copied = coding_of(blob_id) is None
        first = self.map.ranked(blob_id) if is_copied else holders_of(self.map, blob_id)
        likely = self.of(first)
        others = likely + [each for each in self.others if each not in likely]
        return sorted(others, key=lambda member: member.is_unwell)

    def keeps_group(self, group: int) -> bool:
        """Whether this node should have copies of the blobs of a group."""
        return self.own in self.map.holders_in(group)

    def keeps_token(self, token: bytes) -> bool:
        """As `keeps_group`, for blobs whose ids have these random bytes (`draw_token`)."""
        return self.keeps_group(int.from_bytes(token[:2], "big") % GROUP_COUNT)

    def is_kept_here(self, blob_id: BlobId) -> bool:
        """Whether this node should have a copy of a blob, or a fragment."""
        return self.own in holders_of(self.map, blob_id)
