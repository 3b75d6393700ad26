"""A node's own read lease: when it asks for one, and when it has it.

`rucket.cluster.consensus.leases` says what a lease rests on.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.cluster.consensus.leases import LEASE_S
from rucket.store.read_lease import ReadLease

if TYPE_CHECKING:
    from rucket.cluster.consensus.member import Member
    from rucket.ports.clock import Clock

QUIET_S: Final = 0.25
"""A node asks for a lease after so long without a new entry: with one, the next write waits for
this node as well.
"""


class LeaseHolder:
    """The lease of one node.

    Args:
        lease: tells the node's other processes of it.
    """

    def __init__(self, clock: Clock, lease: ReadLease | None = None) -> None:
        self._clock, self._lease = clock, lease or ReadLease()
        self._lease.end()  # it was that of a process before
        self._asked_s = self._given_s = 0.0
        self._asked_term = self._given_term = 0
        self._quiet_since_s = clock.monotonic_s()

    @property
    def is_valid(self) -> bool:
        """Whether the index shows now all that is acknowledged."""
        return self._lease.is_valid(self._clock.monotonic_s())

    def is_wanted(self, member: Member) -> bool:
        """Whether to ask for a lease with the question that is about to go to the leader. If so,
        this node has promised what a lease rests on.
        """
        now_s = self._clock.monotonic_s()
        if now_s - self._quiet_since_s < QUIET_S or not member.may_have_lease:
            return False
        member.promise_no_vote()
        self._asked_s, self._asked_term = now_s, member.journal.term
        return True

    def begin(self, member: Member) -> None:
        """The leader has given the lease that was asked for last. It counts from the question: when
        that was answered is known to the leader alone.
        """
        self._given_s, self._given_term = self._asked_s, self._asked_term
        self.adjust(member)

    def adjust(self, member: Member) -> None:
        """Suspends the lease while there are entries that aren't applied, and ends it with the term
        or the vote. To be called before others hear of new entries, and once they are applied.
        """
        journal = member.journal
        is_current = journal.last_index == member.applied
        if not is_current:
            self._quiet_since_s = self._clock.monotonic_s()
        if is_current and self._given_term == journal.term and member.may_lead:
            self._lease.last_until(self._given_s + LEASE_S)
        else:
            self._lease.end()
