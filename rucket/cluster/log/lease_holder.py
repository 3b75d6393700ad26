"""Requests and tracks this node's read lease.

`rucket.cluster.consensus.leases` explains why leases are safe.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.cluster.consensus.leases import LEASE_S
from rucket.store.read_lease import ReadLease

if TYPE_CHECKING:
    from rucket.cluster.consensus.raft_node import RaftNode
    from rucket.ports.clock import Clock

IDLE_S_MIN: Final = 0.25
"""How long the log must be idle before a node requests a read lease. A lease forces the next write
to wait for this node, so a busy cluster avoids leases.
"""


class LeaseHolder:
    """This node's read lease.

    Args:
        lease: Publishes the lease to the other processes of this node.
    """

    def __init__(self, clock: Clock, lease: ReadLease | None = None) -> None:
        self._clock, self._lease = clock, lease or ReadLease()
        self._lease.revoke()  # Any existing lease belonged to a previous process.
        self._requested_s = self._granted_s = 0.0
        self._requested_term = self._granted_term = 0
        self._idle_since_s = clock.monotonic_s()

    @property
    def is_valid(self) -> bool:
        """Whether the index currently reflects all acknowledged writes."""
        return self._lease.is_valid(self._clock.monotonic_s())

    def prepare_request(self, member: RaftNode) -> bool:
        """Returns whether the next read index request should ask for a lease.

        If so, this node also promises not to vote for a while, which helps to prevent a new leader
        from being elected during the lease.
        """
        now_s = self._clock.monotonic_s()
        if now_s - self._idle_since_s < IDLE_S_MIN or not member.may_request_lease:
            return False
        member.promise_no_vote()
        self._requested_s, self._requested_term = now_s, member.raft_log.term
        return True

    def begin(self, member: RaftNode) -> None:
        """Starts the most recently requested lease, which the leader has granted.

        The lease period starts at the time of the request, because only the leader knows when the
        lease was granted.
        """
        self._granted_s, self._granted_term = self._requested_s, self._requested_term
        self.update(member)

    def update(self, member: RaftNode) -> None:
        """Updates the lease to match the Raft state.

        The lease is suspended while there are unapplied entries, and ends if the term or this
        node's role changes.

        Call this method before acknowledging new entries, and again after applying them.
        """
        raft_log = member.raft_log
        is_current = raft_log.last_index == member.applied
        if not is_current:
            self._idle_since_s = self._clock.monotonic_s()
        if is_current and self._granted_term == raft_log.term and member.is_voter:
            self._lease.extend_until(self._granted_s + LEASE_S)
        else:
            self._lease.revoke()
