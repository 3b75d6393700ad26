"""Moves leadership away from a node that would slow the cluster down."""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING

from rucket.cluster.log.clock_comparison import REQUEST_INTERVAL_S, ClusterClock
from rucket.cluster.log.disk_speed import Handover
from rucket.cluster.log.links import Links, node_of

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from rucket.cluster.consensus.messages import (
        Handshake,
    )
    from rucket.cluster.consensus.raft_node import RaftNode
    from rucket.cluster.log.raft_log_storage import RaftLogStorage
    from rucket.model.records import ClusterNode
    from rucket.ports.clock import Clock

_logger = logging.getLogger(__name__)


class LeadershipReview:
    """Periodically compares this node's clock and disk with those of the other voters.

    Args:
        directory: The directory of the Raft log.
        voters: Returns the node names of all known voters.
        reachable, handshakes: Live views of the connected nodes and their latest handshakes.

    Attributes:
        successors: Empty unless a handover is in progress.
        unsuitable: The nodes that count as marked out, although they are not.
    """

    def __init__(
        self,
        node: str,
        clock: Clock,
        cluster_clock: ClusterClock,
        storage: RaftLogStorage,
        directory: str,
        links: Links,
        voters: Callable[[], frozenset[str]],
        reachable: set[str],
        handshakes: Mapping[str, Handshake],
    ) -> None:
        self.successors: set[str] = set()
        self.unsuitable: frozenset[str] = frozenset()
        self._node = node
        self._clock = clock
        self._cluster_clock = cluster_clock
        self._storage = storage
        self._directory = directory
        self._links = links
        self._voters = voters
        self._reachable = reachable
        self._handshakes = handshakes
        self._compared_s = 0.0
        self._handover = Handover()

    def review(self, member: RaftNode, nodes: Mapping[str, ClusterNode]) -> None:
        """Transfers leadership if this node has a wrong clock or a slow disk, or is marked out.

        A running node is marked out when all of its devices have failed. It should not remain the
        leader, because re-encoding runs on the leader and needs a working device.
        """
        now_s = self._clock.monotonic_s()
        if self.successors:
            self.successors = self._handover.successors(now_s) if member.is_leader else set()
            member.transfer_leadership(self.successors)
        if now_s - self._compared_s < REQUEST_INTERVAL_S:
            return
        self._compared_s = now_s
        self._links.send_handshakes(sorted(self._voters() - {self._node}))
        self._cluster_clock.evaluate(self._voters())
        out = {name for name, node in nodes.items() if node.is_out} | self.unsuitable
        faster = self._storage.speed.faster_voters(self._reported_sync_us(member), now_s)
        is_unsuitable = self._cluster_clock.is_wrong or self._node in out
        member.avoids_leadership = is_unsuitable or bool(faster)
        if member.is_leader and member.avoids_leadership:
            deviations = self._cluster_clock.deviations
            with_correct_clock = {
                name
                for name in member.members & self._reachable
                if (deviation := deviations.get(node_of(name))) is not None
                and not deviation.is_wrong
            }
            healthy = {name for name in with_correct_clock if node_of(name) not in out}
            successors = healthy & faster
            if successors:
                self._hand_over(successors, now_s)
            elif is_unsuitable:
                last_resort = with_correct_clock if self._cluster_clock.is_wrong else set()
                member.transfer_leadership(healthy or last_resort)

    def _hand_over(self, successors: set[str], now_s: float) -> None:
        """Starts handing over leadership to a voter with a faster disk."""
        self._handover.begin(successors, now_s)
        self.successors = self._handover.successors(now_s)
        if self._storage.speed.record_handover(now_s):
            _logger.warning(
                "this node is handing over leadership, because its Raft log takes %.0f ms to "
                "sync and other nodes are much faster. Check the disk that holds %s",
                self._storage.speed.sync_s(now_s) * 1000,
                self._directory,
            )

    def _reported_sync_us(self, member: RaftNode) -> dict[str, int]:
        """Returns the sync time that each reachable voter has reported."""
        voters = member.members & self._reachable
        return {
            each.name: each.sync_us for each in self._handshakes.values() if each.name in voters
        }
