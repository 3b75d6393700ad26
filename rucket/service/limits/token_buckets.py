"""Token buckets in memory that several processes share, without locks or timers.

A token bucket is one word: the monotonic time at which it will be full again. Its **debt** is the
time until then. Taking tokens adds their cost in seconds to the debt, and time repays the debt.
Source: the generic cell rate algorithm, ITU-T I.371.

Words are 8 bytes and aligned, so a killed or frozen process leaves every word valid and blocks no
other process. If two processes update a word in the same instant, one charge is lost. That needs an
overlap of about 100 ns, and favors the client. A process that is frozen within an update can cancel
the debt once.

The table is set-associative. A full token bucket needs no state, so its slot can be reused. If all
slots of a set have debts, the smallest debt is forgiven.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    import mmap

IN_USE_MAX: Final = 65_536
"""The number of token buckets that can have a debt at once. The table is then a quarter full."""

_SLOTS_PER_SET: Final = 16
_SLOT_SIZE_BYTES: Final = 16
SIZE_BYTES: Final = 4 * IN_USE_MAX * _SLOT_SIZE_BYTES
SET_SIZE_BYTES: Final = _SLOTS_PER_SET * _SLOT_SIZE_BYTES


class TokenBuckets:
    """Token buckets by key. A key is a uniformly distributed 64-bit number other than 0.

    Args:
        memory: A buffer that is initially zero. Its size is a multiple of `SET_SIZE_BYTES`.
    """

    __slots__ = ("_full_at_s", "_keys", "_set_count")

    def __init__(self, memory: mmap.mmap | bytearray) -> None:
        view, half = memoryview(memory), len(memory) // 2
        self._keys, self._full_at_s = view[:half].cast("Q"), view[half:].cast("d")
        self._set_count = len(memory) // SET_SIZE_BYTES

    def debt_s(self, key: int, now_s: float) -> float:
        """Returns the time until a token bucket is full."""
        slot = self._find(key)
        return 0.0 if slot is None else max(self._full_at_s[slot] - now_s, 0.0)

    def take(self, key: int, cost_s: float, now_s: float) -> float:
        """Takes tokens, even from an empty token bucket, and returns the new debt.

        A negative cost returns tokens.
        """
        slot, full_at_s = self._find(key), self._full_at_s
        if slot is None:
            slot = min(self._slots_for(key), key=full_at_s.__getitem__)
            full_at_s[slot], self._keys[slot] = now_s, key
        # No call separates the read from the write, so the GIL cannot change hands between them.
        old_s = full_at_s[slot]
        full_at_s[slot] = new_s = (old_s if old_s > now_s else now_s) + cost_s  # noqa: FURB136
        return new_s - now_s

    def _find(self, key: int) -> int | None:
        keys = self._keys
        for slot in self._slots_for(key):
            if keys[slot] == key:
                return slot
        return None

    def _slots_for(self, key: int) -> range:
        first = key % self._set_count * _SLOTS_PER_SET
        return range(first, first + _SLOTS_PER_SET)
