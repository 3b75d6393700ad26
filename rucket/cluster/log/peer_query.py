"""Chooses the peer from which a node without a leader fetches missing commands. No I/O."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.cluster.log.links import node_of

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.cluster.consensus.messages import (
        Handshake,
    )
    from rucket.cluster.consensus.raft_node import RaftNode
    from rucket.ports.clock import Clock

_QUERY_ANY_PEER_S: Final = 1.0


class PeerQuery:
    """Limits the rate of the requests, and rotates through the peers.

    Args:
        reachable, handshakes: Live views of the connected nodes and their latest handshakes.
    """

    def __init__(
        self, clock: Clock, reachable: set[str], handshakes: Mapping[str, Handshake]
    ) -> None:
        self._clock = clock
        self._reachable = reachable
        self._handshakes = handshakes
        # The time of the last fetch, and the fetch count.
        self._last_peer_query: tuple[float, int] = (0.0, 0)

    def next_peer(self, member: RaftNode, last: int) -> str | None:
        """Returns a peer that has commands after `last`, or None if no request is due.

        The current leader may have joined while this node was down, in which case this node can
        learn about the leader only from those commands.

        A node with a pending membership change also asks voters that are at the same position.
        Those voters may know that the change is committed, and the election may need the new voter.
        """
        now_s, (requested_s, count) = self._clock.monotonic_s(), self._last_peer_query
        if now_s - requested_s < _QUERY_ANY_PEER_S:
            return None
        self._last_peer_query = now_s, count + 1
        handshakes = [self._handshakes.get(node_of(name)) for name in sorted(self._reachable)]
        ahead = [each.name for each in handshakes if each and each.sequence_number > last]
        if member.has_pending_change:
            ahead += [
                each.name
                for each in handshakes
                if each and each.sequence_number == last and each.name in each.members
            ]
        return ahead[count % len(ahead)] if ahead else None
