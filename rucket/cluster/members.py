"""A process's view of the cluster for blob I/O: the placement and a client for each node.

Membership changes at runtime, so callers must not cache the results.
"""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, Final

from rucket.cluster.placement import GROUP_COUNT, ClusterMap, Policy, Rule, placement_nodes
from rucket.cluster.slots import LocalSlot, PeerSlot, name_slots, node_of
from rucket.model.device_numbers import classes_by_number
from rucket.model.errors import DeviceForgottenError, DeviceUnavailableError, OperatingError
from rucket.model.records import NodeState
from rucket.store.blobs.blob_ids import coding_of
from rucket.store.blobs.placement import UNKNOWN_CLASSES

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence
    from collections.abc import Set as AbstractSet

    from rucket.model.names import BlobId
    from rucket.model.records import ClusterNode
    from rucket.ports.blobs import BlobSource
    from rucket.ports.clock import Clock
    from rucket.ports.replicas import BlobPeer, SlotSource

LEAVING_GRACE_S: Final = 5.0
"""How long a node still counts toward write quorums after it has begun to leave.

The grace period lets uploads in flight succeed. Those uploads are committed before the node first
scans for blobs to move, which happens `rucket.cluster.blobs.surplus_deletion.SETTLED_S` after the
change.
"""

QUEUED_MAPS_MAX: Final = 16


def holders_of(cluster_map: ClusterMap, blob_id: BlobId) -> Sequence[str]:
    """Returns the nodes that should hold a blob's replicas, or its fragments in order.

    If the cluster is too small to give a fragment a node, that fragment's entry is an empty string.
    A node with several fragments appears several times.
    """
    profile = coding_of(blob_id)
    if profile is None:
        return cluster_map.holders(blob_id)
    return cluster_map.fragment_holders(blob_id, sum(profile))


def slots_of(cluster_map: ClusterMap, blob_id: BlobId) -> Sequence[str]:
    """Like `holders_of`, but returns the slots on those nodes (`rucket.cluster.slots`)."""
    return name_slots(holders_of(cluster_map, blob_id), blob_id)


class Members:
    """The nodes of the cluster. Any thread may read, but only one thread may update.

    Args:
        rule: The placement rule that applies until the cluster has agreed on a policy.
        clock: Measures `LEAVING_GRACE_S`. Without a clock, there is no grace period.

    Attributes:
        peers: A client for every other node that has not been removed.
        full_map: The placement that would apply if no node were out.
        is_rebalancing_enabled: Whether fully redundant blobs are moved to their assigned holders.
        reported_classes: See `ReportedClasses`. This list is updated in place, so callers may keep
            it.
        read_nodes: Reads the current nodes from the index. It blocks, and any thread may call it.
    """

    def __init__(
        self,
        local_name: str,
        connect: Callable[[ClusterNode], BlobPeer],
        rule: Rule = Rule.REPLICATED,
        clock: Clock | None = None,
    ) -> None:
        self.local_name = local_name
        self.map = ClusterMap(())
        self.peers: tuple[BlobPeer, ...] = ()
        self.full_map = self.map
        self.is_rebalancing_enabled = True
        self.reported_classes = list(UNKNOWN_CLASSES)
        self.read_nodes: Callable[[], Iterable[ClusterNode]] = tuple
        self._subscribers: list[deque[ClusterMap]] = []
        self._connect = connect
        self._initial_policy = Policy(rule)
        self._nodes: dict[str, ClusterNode] = {}
        self._by_name: dict[str, BlobPeer] = {}
        self._clock = clock
        self._staying: frozenset[str] = frozenset()
        self._counted_until_s: dict[str, float] = {}

    def update(self, nodes: Iterable[ClusterNode], policy: Policy | None = None) -> list[BlobPeer]:
        """Updates the membership.

        Args:
            nodes: All nodes that have not been removed, with their locations and weights.
            policy: The policy that the cluster has agreed on, or None if there is none yet.

        Returns:
            The clients that are no longer used, which the caller must close.
        """
        known = {node.name: node for node in nodes}
        policy = policy or self._initial_policy
        if known == self._nodes and policy == self.map.policy:
            return []
        by_name: dict[str, BlobPeer] = {}
        for name, node in sorted(known.items()):
            if name == self.local_name:
                continue
            previous = self._nodes.get(name)
            is_same = previous is not None and previous.address == node.address
            by_name[name] = self._by_name[name] if is_same else self._connect(node)
        unused = [each for name, each in self._by_name.items() if by_name.get(name) is not each]
        self._nodes, self._by_name = known, by_name
        self.peers = tuple(by_name.values())
        self._record_leaving(known)
        classes = classes_by_number(known.values())
        self.reported_classes[:] = (
            [classes.get(number) for number in range(len(UNKNOWN_CLASSES))]
            if any(classes.values())
            else UNKNOWN_CLASSES
        )
        self.full_map = ClusterMap(placement_nodes(known.values(), include_out=True), policy)
        cluster_map = ClusterMap(placement_nodes(known.values()), policy)
        if cluster_map != self.map:
            self.map = cluster_map
            for queue in self._subscribers:
                queue.append(cluster_map)
        return unused

    def subscribe_to_maps(self) -> deque[ClusterMap]:
        """Returns a queue that receives every future placement change, however short-lived.

        A full queue may have dropped its oldest entries.
        """
        queue: deque[ClusterMap] = deque(maxlen=QUEUED_MAPS_MAX)
        self._subscribers.append(queue)
        return queue

    def _record_leaving(self, known: dict[str, ClusterNode]) -> None:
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
        """Returns how many of the given nodes count toward a write quorum.

        A leaving node stops counting after `LEAVING_GRACE_S`, because it may be destroyed as soon
        as the blobs that it held at the end of that period have been moved.
        """
        staying = names & self._staying
        if len(staying) == len(names) or self._clock is None:
            return len(staying)
        now_s, until_s = self._clock.monotonic_s(), self._counted_until_s
        return len(staying) + sum(now_s < until_s.get(name, now_s) for name in names - staying)

    @property
    def out(self) -> frozenset[str]:
        """The nodes that are marked out, and are therefore excluded from placement.

        Such a node may still respond, for example if all its devices have failed.
        """
        return frozenset(name for name, node in self._nodes.items() if node.is_out)

    def peers_named(self, names: Iterable[str]) -> list[BlobPeer]:
        """Returns a client for each named node, in order, omitting this node and removed nodes."""
        by_name = self._by_name
        return [by_name[name] for name in names if name in by_name]

    def sources_named(self, slots: Iterable[str], local: BlobSource) -> list[SlotSource]:
        """Returns a reader for each slot, in order, omitting removed nodes.

        This node's slots are included only for a blob with several slots.
        """
        sources: list[SlotSource] = []
        for slot in slots:
            node = node_of(slot)
            if peer := self._by_name.get(node):
                sources.append(peer if slot == node else PeerSlot(slot, peer))
            elif node == self.local_name and slot != node:
                sources.append(LocalSlot(slot, local))
        return sources

    def writable_disk_count(self, name: str) -> int:
        """Returns how many of a node's disks accept new fragments, as last reported."""
        node = self._nodes.get(name)
        return 0 if node is None else node.writable_disk_count

    @property
    def has_unwritable_disks(self) -> bool:
        """Whether new blobs get fewer fragments because a disk is full or has failed."""
        return self.map.policy.is_per_disk and any(
            self.writable_disk_count(node.name) < node.disk_count for node in self.map.nodes
        )

    def assigned_slots(self, blob_id: BlobId) -> list[str]:
        """Returns the slots in which this node should hold a replica or a fragment of a blob."""
        return [each for each in slots_of(self.map, blob_id) if node_of(each) == self.local_name]

    def peers_for(self, blob_id: BlobId) -> list[BlobPeer]:
        """Returns a client for each peer, in the order to try them when looking for a blob.

        Healthy nodes come first. Among equally healthy nodes, the blob's holders come first.
        """
        is_replicated = coding_of(blob_id) is None
        preferred = self.map.ranked(blob_id) if is_replicated else holders_of(self.map, blob_id)
        likely = self.peers_named(dict.fromkeys(preferred))
        peers = likely + [each for each in self.peers if each not in likely]
        return sorted(peers, key=lambda peer: peer.is_unhealthy)

    def require_all_tried(self, peers: Iterable[BlobPeer], error: Exception) -> None:
        """Checks that a read has tried every node, before its blob counts as missing or corrupt.

        The members follow the index with a delay. A node that has just caught up can therefore
        know of a blob before it knows the nodes that hold the blob.

        Args:
            peers: The value of `peers` when the read began.

        Raises:
            DeviceUnavailableError: The index has further nodes.
        """
        if isinstance(error, DeviceUnavailableError) and not isinstance(
            error, DeviceForgottenError
        ):
            return  # The error claims no loss, and the index may be on a disk that hangs.
        try:
            names = {node.name for node in self.read_nodes()}
        except OperatingError:
            return  # The caller's error says more about the blob.
        if untried := names - {self.local_name, *(peer.name for peer in peers)}:
            raise DeviceUnavailableError(
                "a blob cannot be read yet, because it may be on nodes that have just joined the "
                f"cluster: {', '.join(sorted(untried))}. Try again"
            ) from error

    def should_hold_group(self, group: int) -> bool:
        """Returns whether this node should hold replicas of a placement group."""
        return self.local_name in self.map.holders_in(group)

    def should_hold_token(self, token: bytes) -> bool:
        """Returns whether this node should hold blobs whose IDs contain the given random bytes."""
        return self.should_hold_group(int.from_bytes(token[:2], "big") % GROUP_COUNT)

    def should_hold_blob(self, blob_id: BlobId) -> bool:
        """Returns whether this node should hold a replica or a fragment of a blob."""
        return self.local_name in holders_of(self.map, blob_id)
