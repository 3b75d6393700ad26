"""Remembers the access keys whose uploads far exceed a limit, so that refusing them is cheap.

A full refusal parses and authenticates the request. In a flood, that work delays other users.
A refusal takes nothing from the key's owner, so it needs no signature check. Only authenticated
requests can start a flood, and an upload is refused only while its queue is full.
"""

from __future__ import annotations

import math
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from rucket.service.limits.applicable_limits import WRITE_BYTES
from rucket.service.limits.turns import SMALL_BYTES_MAX

if TYPE_CHECKING:
    from rucket.model.errors import SlowDown
    from rucket.service.limits.rate_limiter import RateLimiter
    from rucket.service.limits.turns import Turn

REFUSALS_MIN: Final = 16
GAP_S_MAX: Final = 0.1
"""A flood starts after `REFUSALS_MIN` refusals without a pause of this length, and ends with one.

A client that exceeds its limit only a little thus keeps its complete log records.
"""

_KEYS_MAX: Final = 256


@dataclass(slots=True)
class _Refusals:
    turn: Turn
    size_bytes_min: int
    epoch_mark: int
    until_s: float
    count: int = 0


class UploadFloods:
    """The floods of one gateway process. A `credential` identifies an access key."""

    def __init__(self, limiter: RateLimiter) -> None:
        self._limiter = limiter
        self._clock = limiter.context.clock
        self._refusals: dict[str, _Refusals] = {}
        self._active_until_s = -math.inf

    @property
    def is_active(self) -> bool:
        """Whether any access key is flooding."""
        return bool(self._refusals) and self._clock.monotonic_s() <= self._active_until_s

    def record(self, credential: str, turn: Turn, size_bytes: int) -> None:
        """Counts an authenticated upload that a full queue has refused.

        The limits of a bucket start no flood, because uploads to other buckets may still pass.
        """
        if any(each.follows_bucket for each in turn.limits):
            return
        size_bytes_min = (
            max(size_bytes, SMALL_BYTES_MAX + 1) if turn.limit.kind == WRITE_BYTES else 0
        )
        now_s = self._clock.monotonic_s()
        if (refusals := self._current(credential, now_s)) is None:
            if len(self._refusals) >= _KEYS_MAX:
                self._refusals.clear()
            refusals = _Refusals(turn, size_bytes_min, self._limiter.checked_mark, now_s)
            self._refusals[credential] = refusals
        refusals.turn, refusals.size_bytes_min = turn, size_bytes_min
        self._count(refusals, now_s)

    def refusal(self, credential: str, size_bytes: int) -> SlowDown | None:
        """Refuses an upload if its key is flooding, and its queue is full at the moment.

        A byte limit refuses only uploads that are as large as the uploads of the flood.
        """
        now_s = self._clock.monotonic_s()
        refusals = self._current(credential, now_s)
        if refusals is None or refusals.count < REFUSALS_MIN:
            return None
        is_full = self._limiter.queues.is_full(refusals.turn.queue_key)
        if not is_full or size_bytes < refusals.size_bytes_min:
            return None
        self._count(refusals, now_s)
        return self._limiter.refusal(refusals.turn.limit)

    def _current(self, credential: str, now_s: float) -> _Refusals | None:
        """Returns a key's recent refusals, unless its owner or its limits may have changed."""
        refusals = self._refusals.get(credential)
        if refusals is None or refusals.epoch_mark != self._limiter.epoch_mark[0]:
            return None
        return refusals if now_s <= refusals.until_s else None

    def _count(self, refusals: _Refusals, now_s: float) -> None:
        refusals.count += 1
        refusals.until_s = now_s + GAP_S_MAX
        if refusals.count >= REFUSALS_MIN:
            self._active_until_s = refusals.until_s
