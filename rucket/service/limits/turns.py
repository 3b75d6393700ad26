"""Decides when a waiting request may start, and when it gets `SlowDown` instead.

A request, or a short transfer, is charged at once (`ChargeTurn`). A long transfer reserves a speed
(`TransferTurn`), and is then charged piece by piece.
"""

from __future__ import annotations

import math
from abc import ABC, abstractmethod
from operator import attrgetter
from typing import TYPE_CHECKING, Final, NamedTuple, override

from rucket.service.limits.applicable_limits import READ_REQUESTS, WRITE_BYTES, WRITE_REQUESTS
from rucket.service.limits.reservations import REQUIRED_PART_MAX, ROUND_S, Group, Reservation

if TYPE_CHECKING:
    from collections.abc import Hashable, Sequence

    from rucket.policy.requester import Requester
    from rucket.service.limits.applicable_limits import Limit
    from rucket.service.limits.rate_limiter import RateLimiter

REQUEST_WAIT_S_MAX: Final = 5.0

SHORT_WAIT_S_MAX: Final = 22.0
"""With the wait that may follow a turn, this stays below `_SILENCE_S_MAX`."""

SMALL_BYTES_MAX: Final = 16 * 1024
"""A byte limit never refuses a transfer of up to this size."""

_SILENCE_S_MAX: Final = 26.0
"""The AWS Common Runtime and the Java SDK give up after 30 seconds without progress."""

_BUFFERED_BYTES_MAX: Final = 4608 * 1024
"""What a client can send before Rucket reads it: Linux's largest default send buffer of 4 MiB, and
the bounded receive buffer. The client sees no progress while this much data drains at the end.
"""

_WAKING_BYTES: Final = _BUFFERED_BYTES_MAX // 3
"""Linux wakes a blocked sender only when a third of its send buffer is free."""

_DRAIN_S_MAX: Final = 24.0
_PATIENT_DRAIN_S_MAX: Final = 48.0
"""botocore waits for a response for 60 seconds, but applies its timeout for connecting to a blocked
send. That timeout is often short, so a slow upload is safer than a queued upload.
"""

_DOWNLOAD_BYTES_PER_S_MIN: Final = 2 * 1024
_RUNNING_MAX: Final = 512
_SHORT_PART: Final = 1 / 16
_POLL_S: Final = 0.1

FORWARDED_COPIES_PER_USER_MAX: Final = 4
_FORWARDED_COPIES_MAX: Final = 32

_SIGNED_LEAD_S_MAX: Final = 3.0
_ANONYMOUS_LEAD_S_MAX: Final = 1.0
"""How far ahead a queue can charge a limit. Signed requests can always outbid anonymous ones."""


class ClientTraits(NamedTuple):
    """What a request's headers reveal about its client.

    Attributes:
        retry_count: The number of earlier attempts.
        has_total_timeout: Whether the client gives up after 30 seconds, even if data is moving.
        is_patient: Whether the client waits for a response for a whole minute.
        call_id: The random ID that all attempts of a call share, or an empty string.
    """

    retry_count: int
    has_total_timeout: bool
    is_patient: bool = False
    call_id: str = ""


def short_bytes_max(limits: Sequence[Limit]) -> float:
    """Returns the size up to which a transfer is charged at once."""
    return min(each.rate for each in limits) * _SHORT_PART


class Turn(ABC):
    """The wait of one request for all of its limits of one kind.

    Attributes:
        queue_key: Identifies the queue.
        wait_s_max: The wait after which the request is refused. It is infinite if the request must
            not be refused.
        limit: The limit that most recently delayed the request.
        due_s: The time until which the request must still wait after its turn has come.
    """

    def __init__(self, limits: Sequence[Limit], requester: Requester, wait_s_max: float) -> None:
        self.limits = limits
        self.limit = min(limits, key=attrgetter("rate"))
        self.wait_s_max = wait_s_max
        self.due_s = -math.inf
        self.queue_key: Hashable = (
            type(self),
            wait_s_max == math.inf,
            requester.share_name,
            *(each.key for each in limits),
        )

    @abstractmethod
    def poll(self, now_s: float, stalled_s: float) -> float:
        """See `rucket.service.limits.waiting_queues.Poll`."""


class ChargeTurn(Turn):
    """Charges one request, or all bytes of a short transfer.

    The longer a queue has not advanced, the further ahead it may charge the limits. The queues of
    all users and gateways therefore advance in rotation, however long each of them is.
    """

    def __init__(
        self,
        limiter: RateLimiter,
        limits: Sequence[Limit],
        requester: Requester,
        amount: int,
        wait_s_max: float,
    ) -> None:
        super().__init__(limits, requester, wait_s_max)
        self._limiter = limiter
        self._amount = amount
        # Running transfers have always charged one round ahead.
        is_for_requests = self.limit.kind in {READ_REQUESTS, WRITE_REQUESTS}
        self._lead_s_min = 0.0 if is_for_requests else ROUND_S + _SHORT_PART
        self._lead_s_max = _ANONYMOUS_LEAD_S_MAX if requester.is_anonymous else _SIGNED_LEAD_S_MAX

    @override
    def poll(self, now_s: float, stalled_s: float) -> float:
        limiter = self._limiter
        wait_s, limit = max((limiter.wait_s(it, self._amount, now_s), it) for it in self.limits)
        if wait_s > 0:
            self.limit = limit
        lead_s = min(self._lead_s_min + stalled_s, self._lead_s_max)
        if wait_s > lead_s:
            # The wait shrinks while the lead grows, so they meet halfway.
            return max((wait_s - lead_s) / 2, wait_s - self._lead_s_max)
        for each in self.limits:
            limiter.take(each, self._amount, now_s)
        self.due_s = now_s + wait_s
        return 0


class ForwardingTurn(Turn):
    """Starts a copy that another region will pace.

    Such a copy blocks one of the few threads for forwarded requests, which all users share.
    """

    def __init__(self, limiter: RateLimiter, limits: Sequence[Limit], requester: Requester) -> None:
        super().__init__(limits, requester, math.inf)
        self._counts, self._user = limiter.forwarded_copies, requester.share_name

    @override
    def poll(self, now_s: float, stalled_s: float) -> float:
        counts = self._counts
        is_full = counts.total() >= _FORWARDED_COPIES_MAX
        if is_full or counts[self._user] >= FORWARDED_COPIES_PER_USER_MAX:
            return _POLL_S
        counts[self._user] += 1
        return 0

    def end(self) -> None:
        """Ends a copy whose turn has come."""
        self._counts[self._user] -= 1
        if not self._counts[self._user]:
            del self._counts[self._user]


class TransferTurn(Turn):
    """Starts a long transfer once its limits can give it the speed that its client needs.

    A client starts to send without waiting for its turn, so the wait counts toward its timeout. An
    upload that has waited for long therefore needs a higher speed until its client sees progress.
    A download shows progress with every piece, so it needs almost no speed.

    Args:
        size_bytes: Infinite if the size is unknown.
        excess_bytes: See `SocketBuffer.excess_buffer_bytes`.
        silent_since_s: The time since which the client has seen no progress.
        since_s: The time at which the client's first attempt is assumed to have arrived.

    Attributes:
        hurried_bytes: The amount of data after which `usual_bytes_per_s` is enough.
    """

    def __init__(
        self,
        limiter: RateLimiter,
        limits: Sequence[Limit],
        requester: Requester,
        size_bytes: float,
        silent_since_s: float,
        since_s: float,
        *,
        client: ClientTraits,
        excess_bytes: int,
    ) -> None:
        super().__init__(limits, requester, _SILENCE_S_MAX - 1)
        rate = self.limit.rate
        self.hurried_bytes, needed_bytes_per_s = 0.0, float(_DOWNLOAD_BYTES_PER_S_MIN)
        is_upload = self.limit.kind == WRITE_BYTES
        is_buffered = is_upload and size_bytes <= _BUFFERED_BYTES_MAX + excess_bytes
        if is_buffered or (client.has_total_timeout and size_bytes < math.inf):
            self.hurried_bytes, needed_bytes_per_s = size_bytes, size_bytes / _DRAIN_S_MAX
        elif is_upload:
            self.hurried_bytes = _WAKING_BYTES + excess_bytes
            drain_s = _PATIENT_DRAIN_S_MAX if client.is_patient else _DRAIN_S_MAX
            needed_bytes_per_s = _BUFFERED_BYTES_MAX / drain_s
        self.usual_bytes_per_s = max(needed_bytes_per_s, rate / _RUNNING_MAX)
        hurry_s = self.hurried_bytes / (rate * REQUIRED_PART_MAX)
        self._latest_start_s = silent_since_s + max(_SILENCE_S_MAX - hurry_s, REQUEST_WAIT_S_MAX)
        self._timeout_s, self._since_s = silent_since_s + _SILENCE_S_MAX, since_s
        group = Group.ANONYMOUS if requester.is_anonymous else Group.SIGNED
        self.reservation = Reservation(limiter.buckets, group, 0, silent_since_s)

    @override
    def poll(self, now_s: float, stalled_s: float) -> float:
        if now_s > self._latest_start_s:
            # Clients have few attempts, so the refusal waits until a retry could start.
            self.reservation.needed_bytes_per_s = self.usual_bytes_per_s
            is_full = any(not self.reservation.fits(each, now_s) for each in self.limits)
            return _POLL_S if is_full else math.inf
        hurried_bytes_per_s = self.hurried_bytes / max(self._timeout_s - now_s, 1)
        self.reservation.needed_bytes_per_s = max(self.usual_bytes_per_s, hurried_bytes_per_s)
        if limit := self.reservation.try_start(self.limits, now_s - self._since_s, now_s):
            self.limit = limit
            return _POLL_S
        return 0
