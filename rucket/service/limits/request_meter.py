"""Applies the rate limits to one request.

::

    admit ── wait for the request limits ── authorized ── wait for the byte limits ── pace
                      └─ SlowDown                                  └─ SlowDown

A request pays the limits of its bucket before it is authorized, as a **deposit**. The deposit is
refunded if the request is denied, and while the request waits for its client. A stranger therefore
cannot use the bucket's allowance. Bytes are charged to the bucket only after authorization.
"""

from __future__ import annotations

import math
from functools import partial
from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.policy.requester import ANONYMOUS
from rucket.service.limits.applicable_limits import (
    READ_BYTES,
    READ_REQUESTS,
    WRITE_BYTES,
    WRITE_REQUESTS,
)
from rucket.service.limits.limited_memory import with_limited_memory
from rucket.service.limits.pacer import Pacer
from rucket.service.limits.request_waits import RequestWaits
from rucket.service.limits.turns import (
    REQUEST_WAIT_S_MAX,
    SMALL_BYTES_MAX,
    ChargeTurn,
    ClientTraits,
    ForwardingTurn,
)

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.model.records import BucketInfo
    from rucket.policy.requester import Requester
    from rucket.ports.asgi import SocketBuffer
    from rucket.service.authorization.decision import Access
    from rucket.service.context import ServiceContext
    from rucket.service.limits.applicable_limits import Limit
    from rucket.service.limits.rate_limiter import RateLimiter

_READ_ACTIONS: Final = ("s3:Get", "s3:List")


class MeteredRequest(NamedTuple):
    """What a meter knows about its request.

    Attributes:
        is_object_upload: Whether the body is object data, as opposed to a document.
        release_slot: Frees the request's admission slot, because the request waits or is refused.
        use_small_buffers: Makes the request's body arrive in small pieces.
    """

    method: str
    bucket_name: str | None
    is_object_upload: bool
    client: ClientTraits
    release_slot: Callable[[], None]
    use_small_buffers: Callable[[], None] | None
    socket_buffer: SocketBuffer | None


class RequestMeter:
    """The charges of one request, even if the request is attempted twice. `close` must follow."""

    def __init__(self, limiter: RateLimiter, request: MeteredRequest) -> None:
        self._limiter = limiter
        self._clock = limiter.context.clock
        self._request = request
        self._request_kind = READ_REQUESTS if request.method in {"GET", "HEAD"} else WRITE_REQUESTS
        self._requester = ANONYMOUS
        self._is_admitted = self._is_authorized = self._is_owners_read = False
        self._deposit: list[Limit] = []
        self._is_deposit_paid = False
        self._unpaced_bytes = self._remaining_bytes = 0
        self._forwarding: ForwardingTurn | None = None
        self.waits = RequestWaits(limiter, request.client, request.release_slot)
        self._upload = Pacer(limiter, self.waits, request.use_small_buffers, request.socket_buffer)
        self._download = Pacer(limiter, self.waits)  # It also paces the reads of a copy.

    async def admit(self, requester: Requester) -> None:
        """Waits for the request limits and charges them, unless that has already happened.

        Raises:
            SlowDown: The request has waited for too long, or its queue is full.
        """
        self._requester = requester
        if not self._is_admitted:
            self._is_admitted = True
            await self._charge_request(self._request_limits)

    async def start_form(self) -> None:
        """Waits for the turn of an authorized form, whose file may have arrived with the fields."""
        await self.before_receiving(0, self._remaining_bytes)
        await self.finish_upload()

    def admit_forwarded(self, requester: Requester) -> None:
        """Starts to meter a copy that another region has already counted as a request."""
        self._requester, self._is_admitted = requester, True

    def access_allowed(self, access: Access, bucket: BucketInfo) -> None:
        """Calls `authorized`, unless a write request has only been allowed to read.

        Moves and bulk deletions read first, and anyone may read a public bucket.
        """
        if self._request_kind == READ_REQUESTS or not access.action.startswith(_READ_ACTIONS):
            self.authorized(bucket.name)
        elif bucket.name == self._request.bucket_name:
            self._is_owners_read = access.requester.canonical_id == bucket.owner_id

    def not_denied(self) -> None:
        """Charges the owner's write request that only had to read, such as for a missing key."""
        if self._is_owners_read:
            self.authorized(self._request.bucket_name)

    def authorized(self, bucket_name: str | None) -> None:
        """Charges the request to its bucket, once it is allowed there. Any thread may call this."""
        if not self._is_authorized and bucket_name == self._request.bucket_name:
            self._is_authorized = True
            self._set_deposit(is_paid=True)

    def context_for(self, context: ServiceContext) -> ServiceContext:
        """Returns the context for the operation, which has less memory if its data is paced."""
        request = self._request
        if request.method in {"PUT", "POST"} and self._limits(WRITE_BYTES, request.bucket_name):
            return context.singleton(with_limited_memory)
        return context

    async def before_receiving(self, received_bytes: int, remaining_bytes: int) -> None:
        """Waits until the next part of the body may be read.

        Args:
            remaining_bytes: The amount of data that the client has announced but not yet sent.

        Raises:
            SlowDown: An upload has waited for too long, or its queue is full.
        """
        if not self._is_authorized:
            self._set_deposit(is_paid=False)
        elif self._request.is_object_upload and not self._upload.has_started:
            is_unsized = remaining_bytes <= 0 and received_bytes > SMALL_BYTES_MAX
            size_bytes = math.inf if is_unsized else self._unpaced_bytes + remaining_bytes
            await self._upload.start(self._upload_limits, self._requester, size_bytes)

    def record_received(self, size_bytes: int, remaining_bytes: int) -> None:
        """Notes data that has been read from the client. See `before_receiving`."""
        self._unpaced_bytes += size_bytes
        self._remaining_bytes = remaining_bytes

    async def pace_upload(self, *, has_ended: bool) -> None:
        """Waits until received data is within the limits.

        Data that precedes the authorization, such as the start of a form, is charged afterwards.

        Raises:
            SlowDown: The request has had to pay its deposit again, and has been refused.
        """
        if self._is_authorized:
            await self.finish_upload()
        elif has_ended and self._deposit:
            await self._charge_request(partial(self._request_limits, is_deposit_only=True))

    async def finish_upload(self) -> None:
        """Waits until all data that has been received is within the limits."""
        size_bytes, self._unpaced_bytes = self._unpaced_bytes, 0
        if size_bytes:
            await self._upload.pace_all(
                self._upload_limits, self._requester, size_bytes, self._remaining_bytes
            )

    def try_start_download(self, size_bytes: int) -> bool:
        """Returns whether an object may be opened now. If not, call `start_download`."""
        return self._download.try_start(self._download_limits, self._requester, size_bytes)

    async def start_download(self, size_bytes: int) -> None:
        """Waits until an object may be opened.

        Raises:
            SlowDown: The download has waited for too long, or its queue is full.
        """
        await self._download.start(self._download_limits, self._requester, size_bytes)

    @property
    def is_download_limited(self) -> bool:
        """Whether a byte limit covers the response."""
        return bool(self._download_limits())

    async def pace_download(self, size_bytes: int, remaining_bytes: int) -> int:
        """Waits until some of `size_bytes` may be sent, and returns how many."""
        return await self._download.pace(
            self._download_limits, self._requester, size_bytes, remaining_bytes
        )

    async def pace_copy(self, source_bucket: str, size_bytes: int, *, is_written: bool) -> None:
        """Waits until data that an authorized copy has read is within the limits."""
        find_limits = partial(self._copy_limits, source_bucket, is_written=is_written)
        await self._download.pace_all(find_limits, self._requester, size_bytes, 0)

    async def start_forwarded_copy(self, source_bucket: str) -> None:
        """Waits until a copy may be forwarded to the region that will pace it."""
        if self._forwarding is None:
            self._forwarding = await self.waits.await_turn(
                partial(self._copy_limits, source_bucket, is_written=True),
                partial(ForwardingTurn, self._limiter, requester=self._requester),
            )

    def end_work(self) -> None:
        """Frees what the request no longer needs while its response is sent."""
        self._set_deposit(is_paid=self._is_authorized)
        self._upload.close()

    def close(self) -> None:
        """Ends the request."""
        self.end_work()
        self._download.close()
        self.waits.close()
        if self._forwarding is not None:
            self._forwarding.end()

    async def _charge_request(self, find_limits: Callable[[], list[Limit]]) -> None:
        def create_turn(limits: list[Limit]) -> ChargeTurn:
            return ChargeTurn(self._limiter, limits, self._requester, 1, REQUEST_WAIT_S_MAX)

        if turn := await self.waits.await_turn(find_limits, create_turn):
            self._deposit = [each for each in turn.limits if each.follows_bucket]
            self._is_deposit_paid = True
            await self.waits.sleep_until(turn.due_s, turn.limit, find_limits)

    def _set_deposit(self, *, is_paid: bool) -> None:
        if is_paid != self._is_deposit_paid:
            self._is_deposit_paid = is_paid
            for limit in self._deposit:
                self._limiter.take(limit, 1 if is_paid else -1, self._clock.monotonic_s())

    def _request_limits(self, *, is_deposit_only: bool = False) -> list[Limit]:
        limits = self._limits(self._request_kind, self._request.bucket_name)
        return [each for each in limits if each.follows_bucket or not is_deposit_only]

    def _upload_limits(self) -> list[Limit]:
        return self._limits(WRITE_BYTES, self._request.bucket_name if self._is_authorized else None)

    def _download_limits(self) -> list[Limit]:
        return self._limits(READ_BYTES, self._request.bucket_name if self._is_authorized else None)

    def _copy_limits(self, source_bucket: str, *, is_written: bool) -> list[Limit]:
        writes = self._limits(WRITE_BYTES, self._request.bucket_name) if is_written else []
        return self._limits(READ_BYTES, source_bucket) + writes

    def _limits(self, kind: str, bucket_name: str | None) -> list[Limit]:
        limits = self._limiter.limits_of(bucket_name, self._requester)
        return [each for each in limits if each.kind == kind]
