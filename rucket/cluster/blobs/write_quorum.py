"""Decides when a write has enough durable replicas or fragments to be acknowledged."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Final, override

from rucket import blob_deletion
from rucket.cluster.placement import tolerated_count
from rucket.cluster.slots import node_of
from rucket.model.errors import DeviceError

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Sequence
    from collections.abc import Set as AbstractSet

    from rucket.cluster.members import Members
    from rucket.model.names import BlobId
    from rucket.ports.replicas import BlobPeer
    from rucket.ports.threads import Threads

_STRAGGLER_FACTOR: Final = 4
"""A node counts as slow if its send backlog is this many times older than the backlogs of the other
nodes.
"""


class WriteQuorum:
    """Counts the nodes that have stored new blobs, until a quorum is reached or becomes impossible.

    A node that leaves the cluster during a long upload no longer counts (`Members.count_staying`).

    Args:
        names: the nodes that receive the blobs. If this node is among them, its own replica or
            fragment must be durable before `wait` is called.
        needed_count: how many of these nodes must store the blobs.
    """

    def __init__(
        self,
        threads: Threads,
        blob_ids: Sequence[BlobId],
        members: Members,
        names: Collection[str],
        needed_count: int,
    ) -> None:
        self._lock = threads.lock()
        self._decided = threads.signal()
        self._blob_ids = blob_ids
        self._members = members
        self._needed_count = needed_count
        self._candidates = frozenset(names)
        self._confirmed = self._candidates & {members.local_name}
        self._holders: list[BlobPeer] = []
        self._is_aborted = self._is_awaited = False

    @property
    def is_impossible(self) -> bool:
        """Whether so many nodes have failed that no quorum is possible."""
        return self._members.count_staying(self._candidates) < self._needed_count

    @property
    def _is_reached(self) -> bool:
        return self._members.count_staying(self._confirmed) >= self._needed_count

    @property
    def _is_decided(self) -> bool:
        return self._confirmed == self._candidates or self._is_reached or self.is_impossible

    def callback_for(self, peer: BlobPeer, slot: str = "") -> Callable[[bool], None]:
        """Returns the completion callback for the upload to a node, or to one of its slots.

        The callback must be called once, with True if the node stored the blobs and False if not.
        """

        def on_done(is_stored: bool) -> None:  # noqa: FBT001 - a port calls it
            with self._lock:
                if is_stored:
                    self._holders.append(peer)
                    self._confirmed |= {slot or peer.name}
                else:
                    self._candidates -= {slot or peer.name}
                is_unwanted = is_stored and self._is_aborted
                should_wake = self._is_awaited and self._is_decided
                self._is_awaited = self._is_awaited and not should_wake
            if should_wake:
                self._decided.set()
            if is_unwanted:
                blob_deletion.recall_unpublished(peer, self._blob_ids)

        return on_done

    def may_skip(self, peer: BlobPeer) -> Callable[[], bool]:
        """Returns a callback that decides whether the write continues without a congested node.

        The node is skipped only if at least two other nodes are much faster and can form the
        quorum. If all nodes are congested, the writer waits instead, so overload does not reduce
        redundancy. Repair later fills in the replicas that a skipped node lacks.
        """

        def may_skip() -> bool:
            limit_s = peer.backlog_s / _STRAGGLER_FACTOR
            with self._lock:
                slow = {each.name for each in self._members.peers if each.backlog_s > limit_s}
                fast = {
                    name
                    for name in self._candidates
                    if node_of(name) != peer.name
                    and (name in self._confirmed or node_of(name) not in slow)
                }
                return self._is_enough(fast)

        return may_skip

    def _is_enough(self, names: AbstractSet[str]) -> bool:
        """Returns whether a write needs no other holders than these."""
        return self._members.count_staying(names) >= max(self._needed_count, 2)

    def wait(self) -> bool:
        """Blocks until the quorum is reached or impossible. Returns whether it was reached."""
        with self._lock:
            if self._is_decided:
                return self._is_reached
            self._is_awaited = True
        self._decided.wait()
        return self._is_reached

    def abort(self) -> None:
        """Deletes the blobs from every peer that has stored them or finishes storing them later."""
        with self._lock:
            self._is_aborted = True
            holders = dict.fromkeys(self._holders)
        for peer in holders:
            blob_deletion.recall_unpublished(peer, self._blob_ids)


class SlotQuorum(WriteQuorum):
    """A `WriteQuorum` for a blob of which a node may store several fragments.

    Args:
        names: the slots that receive fragments (`rucket.cluster.slots`).
        needed_count: how many fragments must be durable in any case.
        data_count: if it is not 0, this many fragments must also survive the loss of any node. This
            requirement is waived only if a node or a disk is known to be down or full.
    """

    def __init__(
        self,
        threads: Threads,
        blob_id: BlobId,
        members: Members,
        names: Collection[str],
        needed_count: int,
        data_count: int,
    ) -> None:
        super().__init__(threads, [blob_id], members, names, needed_count)
        self._slots = frozenset(names)
        self._data_count = data_count

    def _shares(self, slots: AbstractSet[str]) -> list[int]:
        counts = Counter(map(node_of, slots))
        return [count for node, count in counts.items() if self._members.count_staying({node})]

    @override
    def _is_enough(self, names: AbstractSet[str]) -> bool:
        shares = self._shares(names)
        survives_node = not self._data_count or tolerated_count(shares, self._data_count) > 0
        return survives_node and sum(shares) >= self._needed_count

    @property
    @override
    def is_impossible(self) -> bool:
        return sum(self._shares(self._candidates)) < self._needed_count

    @property
    @override
    def _is_reached(self) -> bool:
        return self._is_enough(self._confirmed)

    def record_local(self, slot: str, *, is_stored: bool) -> None:
        """Records the result of a local slot. Call this for each local slot before `wait`."""
        with self._lock:
            if is_stored:
                self._confirmed |= {slot}
            else:
                self._candidates -= {slot}

    @override
    def wait(self) -> bool:
        if super().wait():
            return True
        if self.is_impossible:
            return False
        # An overloaded node also refuses fragments, but overload must not reduce redundancy.
        failed_nodes = sorted(set(map(node_of, self._slots - self._confirmed)))
        return not self._is_enough(self._slots) or any(map(self._is_degraded, failed_nodes))

    def _is_degraded(self, node: str) -> bool:
        """Asks a node about its disks, because the index shows a failure only after a delay."""
        for peer in self._members.peers_named([node]):
            try:
                counts = peer.disk_counts()
            except DeviceError:
                return peer.is_unreachable
            return counts.writable < counts.total
        return True  # Only a device can fail a local write.
