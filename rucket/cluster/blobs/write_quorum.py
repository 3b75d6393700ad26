"""Decides when a write has enough durable replicas or fragments to be acknowledged."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket import removal

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Sequence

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

    def callback_for(self, peer: BlobPeer) -> Callable[[bool], None]:
        """Returns the completion callback for the upload to a node.

        The callback must be called once, with True if the node stored the blobs and False if not.
        """

        def on_done(is_stored: bool) -> None:  # noqa: FBT001 - a port calls it
            with self._lock:
                if is_stored:
                    self._holders.append(peer)
                    self._confirmed |= {peer.name}
                else:
                    self._candidates -= {peer.name}
                is_unwanted = is_stored and self._is_aborted
                should_wake = self._is_awaited and self._is_decided
                self._is_awaited = self._is_awaited and not should_wake
            if should_wake:
                self._decided.set()
            if is_unwanted:
                removal.recall_unpublished(peer, self._blob_ids)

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
                other_nodes = self._candidates - {peer.name}
                slow = {
                    each.name
                    for each in self._members.peers_named(other_nodes)
                    if each.backlog_s > limit_s
                }
                fast = other_nodes - (slow - self._confirmed)
                return self._members.count_staying(fast) >= max(self._needed_count, 2)

        return may_skip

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
            holders = list(self._holders)
        for peer in holders:
            removal.recall_unpublished(peer, self._blob_ids)
