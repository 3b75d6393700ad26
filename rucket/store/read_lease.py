"""The read lease of a cluster node, stored in memory that all processes of the node share.

While the lease is valid, the node's index contains every write that any node has acknowledged, so
reads need not wait for another process. `rucket.cluster.consensus.leases` explains why.
"""

from __future__ import annotations

from typing import Final

SIZE_BYTES: Final = 8

_US_PER_S: Final = 1_000_000


class ReadLease:
    """The deadline until which this node may serve reads without contacting the leader.

    The deadline is measured on the monotonic clock that all processes of the node share.

    Args:
        word: A shared word of `SIZE_BYTES` bytes, initially zero, that is read and written
            atomically.
    """

    __slots__ = ("_is_withheld", "_word")

    def __init__(self, word: memoryview | None = None) -> None:
        self._word = memoryview(bytearray(SIZE_BYTES)).cast("Q") if word is None else word
        self._is_withheld = False

    def is_valid(self, now_s: float) -> bool:
        """Returns whether the index is known to contain all acknowledged writes."""
        return now_s * _US_PER_S < self._word[0]

    def extend_until(self, until_s: float) -> None:
        """Extends the lease until `until_s`, unless leases are being withheld."""
        self._word[0] = 0 if self._is_withheld else int(until_s * _US_PER_S)

    def revoke(self) -> None:
        """Revokes the lease, because the index may be missing a committed write."""
        self._word[0] = 0

    def set_withheld(self, *, is_withheld: bool) -> None:
        """Revokes the current lease, and sets whether new leases are blocked.

        Leases must be blocked while the index has no space to apply new writes.
        """
        self._is_withheld = is_withheld
        self.revoke()
