"""Read leases: while nothing is written, nodes answer reads without a question to the leader.

::

    follower                               leader
    asks at t ───────────────────────────> answers, and commits nothing that this follower
    reads by itself until t + LEASE_S <─── hasn't confirmed, until PROMISE_S after that

A node that has confirmed no entry beyond those that it has applied shows everything that was
acknowledged, for nothing is acknowledged without it. Two promises keep another leader from
committing meanwhile:

- A voter that has asked for a lease, or has given one, elects nobody for `PROMISE_S`. Neither does
  one that was just started: it may have promised that before.
- A leader whom the one before asked to take over is elected all the same. It commits nothing for
  `PROMISE_S`, unless all other voters vote for it, or follow it, sooner: they have ended their
  leases.

Clocks needn't show the same time. One that runs a fifth faster than another breaks this.

Source: Gray & Cheriton, "Leases" (1989); Ongaro's thesis (2014), §6.4.1.
"""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Callable, Collection

LEASE_S: Final = 0.25
PROMISE_S: Final = 0.3
"""Shorter than any election: a voter that hears from its leader elects nobody for that long."""


class Leases:
    """The promises of a voter, and the confirmations that a leader must not count yet."""

    def __init__(self, clock_s: Callable[[], float]) -> None:
        self._clock_s = clock_s
        self._promised_until_s = 0.0
        self._lasting_until_s: dict[str, float] = {}
        self._confirmed: dict[str, int] = {}
        self._uncounted: dict[str, deque[int]] = {}
        self._commit_index = 0
        self._silent_until_s = 0.0
        self._unheard: set[str] = set()
        self.promise()

    # --- a voter
    def promise(self) -> None:
        """Has this node elect nobody for a while."""
        self._promised_until_s = self._clock_s() + PROMISE_S

    @property
    def may_elect(self) -> bool:
        """Whether no such promise holds."""
        return self._clock_s() >= self._promised_until_s

    # --- a leader
    def begin_term(self, commit_index: int, others: Collection[str], *, is_transfer: bool) -> None:
        """This node leads now.

        Args:
            commit_index: as far as it knows.
            others: the other voters.
            is_transfer: whether the leader before had them elect it.
        """
        self._lasting_until_s.clear()
        self._confirmed.clear()
        self._uncounted.clear()
        self._commit_index = commit_index
        self._silent_until_s = self._clock_s() + PROMISE_S if is_transfer else 0.0
        self._unheard = set(others) if is_transfer else set()

    def follows(self, name: str) -> None:
        """Another voter has said something in this leader's term."""
        self._unheard.discard(name)

    def grant(self, name: str, last_index: int) -> bool:
        """Whether a node may have a lease: it has confirmed all there is."""
        if self._confirmed.get(name) != last_index:
            return False
        self.promise()
        self._lasting_until_s[name] = self._promised_until_s
        return True

    def counts(self, name: str, index: int) -> bool:
        """Whether the leader may count it now that a node has confirmed an entry, and all before;
        otherwise `countable` says when.
        """
        self._confirmed[name] = max(index, self._confirmed.get(name, 0))
        if index <= self._index_max():
            return True
        self._uncounted.setdefault(name, deque()).append(index)
        return False

    def countable(self) -> list[tuple[str, int]]:
        """Earlier confirmations of nodes that may be counted by now."""
        if not self._uncounted:
            return []
        index_max = self._index_max()
        found = []
        for name, indexes in list(self._uncounted.items()):
            counted = 0
            while indexes and indexes[0] <= index_max:
                counted = indexes.popleft()
            if counted:
                found.append((name, counted))
            if not indexes:
                del self._uncounted[name]
        return found

    def _index_max(self) -> float:
        """The last entry that may be committed now."""
        now_s = self._clock_s()
        if self._unheard and now_s < self._silent_until_s:
            return self._commit_index
        lasting = [name for name, until_s in self._lasting_until_s.items() if until_s > now_s]
        return min((self._confirmed[name] for name in lasting), default=float("inf"))
