"""Read leases, which let nodes serve reads without contacting the leader when there are no writes.

A follower that requests a lease at time t may read locally until t + `LEASE_S`. For `PROMISE_S`
after granting the lease, the leader commits no entry that this follower has not acknowledged.

Once the follower has applied every entry it has acknowledged, it therefore sees all acknowledged
writes. Two promises keep another leader from committing during a lease:

- A voter that has requested or granted a lease does not vote for `PROMISE_S`. The same applies to a
  voter that has just started, because the previous process may have made such a promise.
- A leadership transfer elects a new leader despite that promise. That leader commits nothing for
  `PROMISE_S`, unless all other voters have voted for or followed the new leader, which ends their
  leases.

The clocks do not need to be synchronized. The guarantee fails if one clock runs 20% faster than
another.

Source: Gray & Cheriton, "Leases" (1989), and Ongaro's thesis (2014), §6.4.1.
"""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Callable, Collection

LEASE_S: Final = 0.25
PROMISE_S: Final = 0.3
"""How long a voter promises not to vote. This is shorter than the minimum election timeout, during
which a voter that has a leader does not vote anyway.
"""


class Leases:
    """Tracks a voter's promise not to vote, and any acknowledgements delayed by read leases."""

    def __init__(self, clock_s: Callable[[], float]) -> None:
        self._clock_s = clock_s
        self._promised_until_s = 0.0
        self._expires_s: dict[str, float] = {}
        self._match_indexes: dict[str, int] = {}
        self._delayed_acks: dict[str, deque[int]] = {}
        self._commit_index = 0
        self._suppressed_until_s = 0.0
        self._unconfirmed_voters: set[str] = set()
        self.promise_no_vote()

    # --- Voter side
    def promise_no_vote(self) -> None:
        """Promises not to vote during the next `PROMISE_S` seconds."""
        self._promised_until_s = self._clock_s() + PROMISE_S

    @property
    def may_elect(self) -> bool:
        """Whether the promise not to vote has expired."""
        return self._clock_s() >= self._promised_until_s

    # --- Leader side
    def begin_term(self, commit_index: int, peers: Collection[str], *, is_transfer: bool) -> None:
        """Resets the state when this node becomes the leader.

        Args:
            commit_index: The highest commit index known to this node.
            peers: The other voters.
            is_transfer: Whether this node was elected through a leadership transfer.
        """
        self._expires_s.clear()
        self._match_indexes.clear()
        self._delayed_acks.clear()
        self._commit_index = commit_index
        self._suppressed_until_s = self._clock_s() + PROMISE_S if is_transfer else 0.0
        self._unconfirmed_voters = set(peers) if is_transfer else set()

    def record_contact(self, name: str) -> None:
        """Records that another voter has sent a message in this leader's term."""
        self._unconfirmed_voters.discard(name)

    def grant(self, name: str, last_index: int) -> bool:
        """Grants a lease if the node has acknowledged all entries. Returns True if granted."""
        if self._match_indexes.get(name) != last_index:
            return False
        self.promise_no_vote()
        self._expires_s[name] = self._promised_until_s
        return True

    def record_ack(self, name: str, index: int) -> bool:
        """Records that a node has acknowledged the entries up to `index`.

        Returns whether the acknowledgement may count toward a commit now. If not,
        `take_unblocked_acks` returns the acknowledgement later.
        """
        self._match_indexes[name] = max(index, self._match_indexes.get(name, 0))
        if index <= self._commit_index_max():
            return True
        self._delayed_acks.setdefault(name, deque()).append(index)
        return False

    def take_unblocked_acks(self) -> list[tuple[str, int]]:
        """Returns the delayed acknowledgements that may now count toward a commit."""
        if not self._delayed_acks:
            return []
        index_max = self._commit_index_max()
        found = []
        for name, indexes in list(self._delayed_acks.items()):
            unblocked_index = 0
            while indexes and indexes[0] <= index_max:
                unblocked_index = indexes.popleft()
            if unblocked_index:
                found.append((name, unblocked_index))
            if not indexes:
                del self._delayed_acks[name]
        return found

    def _commit_index_max(self) -> float:
        """Returns the highest index that may be committed now."""
        now_s = self._clock_s()
        if self._unconfirmed_voters and now_s < self._suppressed_until_s:
            return self._commit_index
        lease_holders = [name for name, until_s in self._expires_s.items() if until_s > now_s]
        return min((self._match_indexes[name] for name in lease_holders), default=float("inf"))
