"""Remembers the access keys whose uploads far exceed a limit, so that refusing them is cheap.

A full refusal parses and authenticates the request. In a flood, that work delays other users.
A refusal takes nothing from the key's owner, so it needs no signature check. Only authenticated
requests can start a flood, and an upload is refused only while the limit itself would refuse it.
"""

from __future__ import annotations

import math
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from rucket.service.limits.applicable_limits import BUCKET, WRITE_BYTES, WRITE_REQUESTS

if TYPE_CHECKING:
    from rucket.model.errors import SlowDown
    from rucket.service.limits.applicable_limits import Limit
    from rucket.service.limits.rate_limiter import RateLimiter

REFUSALS_MIN: Final = 16
GAP_S_MAX: Final = 0.1
"""A flood starts after `REFUSALS_MIN` refusals without a pause of this length, and ends with one.

A client that exceeds its limit only a little thus keeps its complete log records.
"""

_KEYS_MAX: Final = 256


@dataclass(slots=True)
class _Refusals:
    limit: Limit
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

    def record(self, credential: str, limit: Limit) -> None:
        """Counts the refusal of an authenticated upload, unless other uploads may still pass."""
        if limit.scope == BUCKET or limit.kind not in {WRITE_REQUESTS, WRITE_BYTES}:
            return
        now_s = self._clock.monotonic_s()
        if (refusals := self._current(credential, now_s)) is None:
            if len(self._refusals) >= _KEYS_MAX:
                self._refusals.clear()
            refusals = _Refusals(limit, self._limiter.checked_mark, now_s)
            self._refusals[credential] = refusals
        refusals.limit = limit
        self._count(refusals, now_s)

    def refusal(self, credential: str) -> SlowDown | None:
        """Refuses an upload if its key is flooding, and the limit is exceeded at the moment."""
        now_s = self._clock.monotonic_s()
        refusals = self._current(credential, now_s)
        if refusals is None or refusals.count < REFUSALS_MIN:
            return None
        if not self._limiter.refuses(refusals.limit, now_s):
            return None
        self._count(refusals, now_s)
        return self._limiter.refusal(refusals.limit)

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
