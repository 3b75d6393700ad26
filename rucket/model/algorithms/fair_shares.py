"""Divides a limit, such as a number of requests or bytes of memory, among users.

::

    0 ───────────── open to everyone ───────────── 29/32 ── headroom ── 31/32 ── reserve ── limit

A single user can take the whole open part. The headroom is only for users who hold less than an
equal share, and the reserve is only for administrators. While any other user holds a part of the
headroom, the largest user cannot replace what it releases, so the holdings converge to equal shares
without interrupting any work.

Source: Choudhury and Hahne, "Dynamic queue length thresholds for shared-memory packet switches".
"""

from __future__ import annotations

from typing import Final

_HEADROOM_DIVISOR: Final = 16
_RESERVE_DIVISOR: Final = 32


class FairShares:
    """Tracks how much of a limit each user holds.

    Args:
        spare_min: The minimum size of the headroom and of the reserve. If the limit is too small to
            contain them, they extend beyond it. A limit of 0 has neither.

    Attributes:
        held: The amount that each user holds. Users who hold nothing are omitted.
        total: The sum of `held`.
        open_max: The total up to which any user may take more.
    """

    def __init__(self, limit: int, spare_min: int = 0) -> None:
        headroom, reserve = limit // _HEADROOM_DIVISOR, limit // _RESERVE_DIVISOR
        spare_min = spare_min if limit else 0
        self.held: dict[str, int] = {}
        self.total = 0
        self.open_max = limit - headroom - reserve
        self._headroom = max(headroom, spare_min)
        self._shared_max = self.open_max + self._headroom
        self._reserved_max = self._shared_max + max(reserve, spare_min)

    def allows(
        self, user: str, amount: int = 1, *, is_administrator: bool = False, untracked: int = 0
    ) -> bool:
        """Returns whether a user may take more.

        Args:
            untracked: The amount in use that belongs to no user. It counts as one more user.
        """
        used = self.total + untracked + amount
        if used <= (self._reserved_max if is_administrator else self.open_max):
            return True
        held, free = self.held.get(user, 0) + amount, self._shared_max - used
        if free < 0 or held > self.equal_share(user, other_count=int(untracked > 0)):
            return False
        # The second half of the headroom goes to small holders, so some is left for a new user.
        return free >= self._headroom // 2 or held <= free + 1

    def add(self, user: str, amount: int = 1) -> None:
        """Adds to a user's holding, without a check."""
        self.total += amount
        self.held[user] = self.held[user] + amount if user in self.held else amount

    def release(self, user: str, amount: int = 1) -> None:
        """Subtracts from a user's holding."""
        self.total -= amount
        self.held[user] -= amount
        if not self.held[user]:
            del self.held[user]

    def equal_share(self, user: str, other_count: int = 0) -> int:
        """Returns an equal share among the current holders, `user`, and `other_count` others."""
        user_count = len(self.held) + (user not in self.held) + other_count
        return max(self.open_max // user_count, 1)
