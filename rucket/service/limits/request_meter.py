"""Applies the rate limits to one request.

::

    admit ─┬─ charge the user and the account ─ authorized ─ charge the bucket ─ pace
           └─ SlowDown

Only `admit` refuses a request. It tests all limits before it charges any, so a refused request uses
no allowance. The bucket is charged only after authorization, so a stranger cannot use its
allowance. Requests that are between these two steps can exceed the bucket's limit. The bucket then
has a debt, which later requests repay.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.policy.requester import ANONYMOUS
from rucket.service.limits.applicable_limits import (
    BUCKET,
    READ_BYTES,
    READ_REQUESTS,
    WRITE_BYTES,
    WRITE_REQUESTS,
)
from rucket.service.limits.limited_memory import with_limited_memory

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.model.errors import SlowDown
    from rucket.model.records import BucketInfo
    from rucket.policy.requester import Requester
    from rucket.service.authorization.decision import Access
    from rucket.service.context import ServiceContext
    from rucket.service.limits.applicable_limits import Limit
    from rucket.service.limits.rate_limiter import RateLimiter

_READ_ACTIONS: Final = ("s3:Get", "s3:List")
_RECHECK_S: Final = 1.0
_PIECES_PER_S: Final = 16
_LARGE_BUFFERS_FROM_BYTES_PER_S: Final = 64 * 1024 * 1024
"""Below this rate, a single large buffer would use too much of the allowance at once."""


class RequestMeter:
    """The charges of one request, even if the request is attempted twice. `close` must follow.

    Args:
        release_slot: Frees the request's admission slot, because the request waits or is refused.
        use_small_buffers: Makes the request's body arrive in small pieces.

    Attributes:
        refused_by: The limit that has refused the request, if any.
        waited_s: The time for which the limits have delayed the request.
    """

    def __init__(
        self,
        limiter: RateLimiter,
        method: str,
        bucket_name: str | None,
        release_slot: Callable[[], None],
        use_small_buffers: Callable[[], None] | None,
    ) -> None:
        self._limiter = limiter
        self._clock = limiter.context.clock
        self._bucket_name = bucket_name
        self._release_slot = release_slot
        self._use_small_buffers = use_small_buffers
        is_read = method in {"GET", "HEAD"}
        self._request_kind = READ_REQUESTS if is_read else WRITE_REQUESTS
        self._bytes_kind = {"GET": READ_BYTES, "PUT": WRITE_BYTES, "POST": WRITE_BYTES}.get(method)
        self._requester = ANONYMOUS
        self._limits: tuple[Limit, ...] = ()
        self._is_user_charged = self._is_authorized = self._is_slotless = False
        self._is_owners_read = False
        self._unpaced_bytes = self._prepaid_bytes = 0
        self._delaying_keys: set[int] = set()
        self.refused_by: Limit | None = None
        self.waited_s = 0.0

    def admit(self, requester: Requester, source_bucket: str | None = None) -> None:
        """Charges the request to its user and account, unless that has already happened.

        Args:
            source_bucket: The bucket from which the request copies data.

        Raises:
            SlowDown: The request exceeds a limit.
        """
        limiter, now_s = self._limiter, self._clock.monotonic_s()
        self._requester, self._limits = requester, limiter.limits_of(self._bucket_name, requester)
        if self._is_user_charged or self._is_authorized:
            return
        counted = [each for each in self._limits if each.kind == self._request_kind]
        paced = [each for each in self._limits if each.kind == self._bytes_kind]
        if source_bucket is not None:
            paced += self._limits_for(READ_BYTES, source_bucket)
        for limit in counted + paced:
            if limiter.refuses(limit, now_s):
                raise self._refusal(limit)
        is_slow = any(each.rate < _LARGE_BUFFERS_FROM_BYTES_PER_S for each in paced)
        if is_slow and self._use_small_buffers is not None:
            self._use_small_buffers()
        self._is_user_charged = not requester.is_anonymous  # A form names its signer later.
        for limit in counted:
            if limit.scope != BUCKET:
                limiter.take(limit, 1, now_s)

    def access_allowed(self, access: Access, bucket: BucketInfo) -> None:
        """Calls `authorized`, unless a write request has only been allowed to read.

        Moves and bulk deletions read first, and anyone may read a public bucket.
        """
        if self._request_kind == READ_REQUESTS or not access.action.startswith(_READ_ACTIONS):
            self.authorized(bucket.name)
        elif bucket.name == self._bucket_name:
            self._is_owners_read = access.requester.canonical_id == bucket.owner_id

    def not_denied(self) -> None:
        """Charges the owner's write request that only had to read, such as for a missing key."""
        if self._is_owners_read:
            self.authorized(self._bucket_name)

    def authorized(self, bucket_name: str | None) -> None:
        """Charges the request to its bucket, once it is allowed there. Any thread may call this."""
        if self._is_authorized or bucket_name != self._bucket_name:
            return
        self._is_authorized = True
        for limit in self._limits:
            if limit.scope == BUCKET and limit.kind == self._request_kind:
                self._limiter.take(limit, 1, self._clock.monotonic_s())

    @property
    def piece_size_bytes(self) -> int | None:
        """The amount of data to transfer between waits, or None if no limit covers the data."""
        rates = [each.rate for each in self._limits if each.kind == self._bytes_kind]
        return max(min(rates) // _PIECES_PER_S, 1) if rates else None

    def context_for(self, context: ServiceContext) -> ServiceContext:
        """Returns the context for the operation, which has less memory if its data is paced."""
        is_paced = self._bytes_kind == WRITE_BYTES and self.piece_size_bytes is not None
        return context.singleton(with_limited_memory) if is_paced else context

    async def pace_upload(self, size_bytes: int, remaining_bytes: int = 0) -> None:
        """Waits until received data is within the limits.

        Data that precedes the authorization, such as the start of a form, is charged afterwards.

        Each charge covers a whole piece if the body is that long. Uploads that alternated after
        every buffer would all end together, and storing them in a burst would delay other users.

        Args:
            remaining_bytes: The amount of data that the client has announced but not yet sent.
        """
        limits = self._limiter.limits_of(self._bucket_name, self._requester)
        if limits != self._limits:
            self._limits, self._prepaid_bytes = limits, 0
        covered_bytes = min(size_bytes, self._prepaid_bytes)
        self._prepaid_bytes -= covered_bytes
        self._unpaced_bytes += size_bytes - covered_bytes
        if self._is_authorized and self._unpaced_bytes:
            rest_of_piece_bytes = (self.piece_size_bytes or 0) - self._unpaced_bytes
            self._prepaid_bytes = max(min(remaining_bytes, rest_of_piece_bytes), 0)
            size_bytes, self._unpaced_bytes = self._unpaced_bytes + self._prepaid_bytes, 0
            await self._pace(size_bytes, lambda: self._limits_for(WRITE_BYTES, self._bucket_name))

    async def pace_download(self, size_bytes: int) -> None:
        """Waits until data may be sent."""
        bucket_name = self._bucket_name if self._is_authorized else None
        self._limits = self._limiter.limits_of(self._bucket_name, self._requester)
        await self._pace(size_bytes, lambda: self._limits_for(READ_BYTES, bucket_name))

    async def pace_copy(self, source_bucket: str, size_bytes: int, *, is_written: bool) -> None:
        """Waits until data that an authorized copy has read is within the limits."""

        def find_limits() -> list[Limit]:
            writes = self._limits_for(WRITE_BYTES, self._bucket_name) if is_written else []
            return self._limits_for(READ_BYTES, source_bucket) + writes

        await self._pace(size_bytes, find_limits)

    def close(self) -> None:
        """Ends the request."""
        limiter = self._limiter
        if self._unpaced_bytes and self.refused_by is None:
            for limit in self._limits:
                if limit.kind == WRITE_BYTES and (self._is_authorized or limit.scope != BUCKET):
                    limiter.take(limit, self._unpaced_bytes, self._clock.monotonic_s())
        limiter.slotless_count -= self._is_slotless
        for key in self._delaying_keys:
            limiter.paced_counts[key] -= 1
            if not limiter.paced_counts[key]:
                del limiter.paced_counts[key]

    def _limits_for(self, kind: str, bucket_name: str | None) -> list[Limit]:
        limits = self._limiter.limits_of(bucket_name, self._requester)
        return [each for each in limits if each.kind == kind]

    async def _pace(self, size_bytes: int, find_limits: Callable[[], list[Limit]]) -> None:
        limiter, now_s = self._limiter, self._clock.monotonic_s()
        waits = [(limiter.take(each, size_bytes, now_s), each) for each in find_limits()]
        remaining_s, limit = max(waits, default=(0.0, None))
        if limit is None or remaining_s <= 0 or not size_bytes:
            return
        self._begin_waiting(limit)
        while remaining_s > 0 and limit in find_limits():
            step_s = min(remaining_s, _RECHECK_S)
            if limiter.observer is not None:
                limiter.observer.delayed(limit.scope, limit.name, limit.kind, step_s)
            await limiter.context.tasks.sleep(step_s)
            remaining_s -= step_s
            self.waited_s += step_s

    def _begin_waiting(self, limit: Limit) -> None:
        limiter = self._limiter
        if limit.key not in self._delaying_keys:
            self._delaying_keys.add(limit.key)
            limiter.paced_counts[limit.key] += 1
        if self._use_small_buffers is not None:
            self._use_small_buffers()
        # Transfers without a slot still hold buffers, so their number is limited too.
        slotless_max = limiter.context.settings.requests_in_flight_max
        if not self._is_slotless and limiter.slotless_count < slotless_max:
            self._is_slotless = True
            limiter.slotless_count += 1
            self._release_slot()

    def _refusal(self, limit: Limit) -> SlowDown:
        self.refused_by = limit
        self._release_slot()  # Draining the body can take seconds.
        return self._limiter.refusal(limit)
