"""The rate limits of one gateway process, on top of token buckets that all gateways share.

A request without limits must cost no function call. Its callers therefore test this first::

    limiter.epoch_mark[0] == limiter.checked_mark and key in limiter.unlimited

Every change to a limit advances the authorization epoch, and thereby changes the epoch's mark.
"""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Final, NamedTuple, Protocol

from rucket.model.errors import SlowDown
from rucket.service.limits.applicable_limits import (
    READ_BYTES,
    READ_REQUESTS,
    applicable_limits,
)
from rucket.service.limits.token_buckets import SET_SIZE_BYTES, TokenBuckets
from rucket.service.limits.waiting_queues import WaitingQueues
from rucket.state.access.authorization_epoch import authorization_epoch
from rucket.state.rows import find_bucket

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.policy.requester import Requester
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext
    from rucket.service.limits.applicable_limits import Limit

BURST_S: Final = 1.0
"""A full token bucket holds the allowance for this time."""

_ROUNDING_S: Final = 1e-4
_CACHED_MAX: Final = 16_384
_PRIVATE_SET_COUNT: Final = 64
_UNCHECKED: Final = -1

type TenantKey = tuple[str | None, str, str]
"""A bucket's name, and the requester's `share_name` and `canonical_id`."""


class LimitObserver(Protocol):
    """Receives the effects of the limits."""

    def refused(self, scope: str, name: str, kind: str) -> None:
        """Reports a request that a limit has refused."""
        ...

    def delayed(self, scope: str, name: str, kind: str, duration_s: float) -> None:
        """Reports a time for which a limit has delayed a request."""
        ...


class SharedLimits(NamedTuple):
    """What the gateways of a server share.

    Attributes:
        epoch_mark: One word with the number of the last index transaction that may have changed the
            authorization epoch. The word is written before that transaction commits.
        committed_mark: One word with the number of the last committed index transaction.
    """

    buckets: TokenBuckets
    epoch_mark: Sequence[int]
    committed_mark: Sequence[int]
    observer: LimitObserver | None = None


class RateLimiter:
    """Caches the limits that apply to requests, and holds the requests that they delay.

    Args:
        shared: If None, the token buckets are private, and each request reads the epoch.

    Attributes:
        unlimited: The requests that have no limits, while `epoch_mark` equals `checked_mark`.
        slotless_count: The number of delayed requests that have given up their admission slots.
        forwarded_copies: The number of each user's limited copies that run in other regions.
    """

    def __init__(self, context: ServiceContext, shared: SharedLimits | None = None) -> None:
        if shared is None:
            private = TokenBuckets(bytearray(_PRIVATE_SET_COUNT * SET_SIZE_BYTES))
            shared = SharedLimits(private, epoch_mark=(1,), committed_mark=(0,))
        self.context = context
        self.buckets, self.epoch_mark, self._committed_mark, self.observer = shared
        self.checked_mark = _UNCHECKED
        self.unlimited: set[TenantKey] = set()
        self.queues = WaitingQueues(context.tasks, context.clock)
        self.slotless_count = 0
        self.forwarded_copies: Counter[str] = Counter()
        self._limited: dict[TenantKey, tuple[Limit, ...]] = {}
        self._epoch = 0

    def limits_of(self, bucket_name: str | None, requester: Requester) -> tuple[Limit, ...]:
        """Returns the current limits of a bucket, and of a requester's user and account."""
        mark = self.epoch_mark[0]
        if mark != self.checked_mark:
            is_committed = mark <= self._committed_mark[0]
            epoch = self.context.index.read(authorization_epoch)
            if epoch != self._epoch:
                self._epoch = epoch
                self._clear()
            self.checked_mark = mark if is_committed else _UNCHECKED
        key = bucket_name, requester.share_name, requester.canonical_id
        if key in self.unlimited:
            return ()
        return self._limited.get(key) or self._look_up(key, requester)

    def wait_s(self, limit: Limit, amount: int, now_s: float) -> float:
        """Returns the time until a number of requests or bytes is within a limit."""
        wait_s = self.buckets.debt_s(limit.key, now_s) + amount / limit.rate - BURST_S
        return wait_s if wait_s > _ROUNDING_S else 0.0

    def report_delay(self, limit: Limit, duration_s: float) -> None:
        """Reports that a limit has delayed a request."""
        if self.observer is not None:
            self.observer.delayed(limit.scope, limit.name, limit.kind, duration_s)

    def refusal(self, limit: Limit) -> SlowDown:
        """Reports that a limit has refused a request, and returns the error for the client."""
        if self.observer is not None:
            self.observer.refused(limit.scope, limit.name, limit.kind)
        return SlowDown(
            f"Please reduce your request rate. The {limit.scope} has reached its limit "
            f"{limit.kind}."
        )

    def take(self, limit: Limit, amount: int, now_s: float) -> float:
        """Charges or refunds requests or bytes, and returns the wait that the limit demands."""
        return self.buckets.take(limit.key, amount / limit.rate, now_s) - BURST_S

    def try_read(self, bucket_name: str | None, requester: Requester, size_bytes: int) -> bool:
        """Charges an authorized read to all of its limits, if none would refuse or delay it."""
        amounts = {READ_REQUESTS: 1, READ_BYTES: size_bytes}
        limits = [each for each in self.limits_of(bucket_name, requester) if amounts.get(each.kind)]
        now_s = self.context.clock.monotonic_s()
        if any(self.wait_s(each, amounts[each.kind], now_s) for each in limits):
            return False
        for limit in limits:
            self.take(limit, amounts[limit.kind], now_s)
        return True

    def _look_up(self, key: TenantKey, requester: Requester) -> tuple[Limit, ...]:
        def find(snapshot: Snapshot) -> tuple[tuple[Limit, ...], bool]:
            bucket = None if key[0] is None else find_bucket(snapshot, key[0])
            limits = applicable_limits(self.context.settings, snapshot, bucket, requester)
            return limits, key[0] is not None and bucket is None

        limits, is_bucket_missing = self.context.index.read(find)
        if is_bucket_missing:  # Invented names must not fill the cache.
            return limits
        if len(self.unlimited) + len(self._limited) >= _CACHED_MAX:
            self._clear()
        if limits:
            self._limited[key] = limits
        else:
            self.unlimited.add(key)
        return limits

    def _clear(self) -> None:
        self.unlimited.clear()
        self._limited.clear()
