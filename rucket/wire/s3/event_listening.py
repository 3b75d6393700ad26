"""Streams events to a client, as MinIO's ListenBucketNotification and ListenNotification do.

::

    GET /[bucket]?events=s3:ObjectCreated:*&prefix=…&suffix=…&ping=10

Each event is a line of JSON. The SDKs reconnect silently after a complete response, which would
hide the events that they miss meanwhile. The stream therefore ends with a line that gives the
reason, and the connection is closed without the final chunk.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.errors import (
    AccessDenied,
    InvalidAccessKeyId,
    InvalidArgument,
    InvalidToken,
    S3Error,
)
from rucket.service.audit.changes import AUDITED_REQUEST
from rucket.service.notifications.live_events import LiveEvents, Subscription
from rucket.service.overload.administrators import is_administrator
from rucket.service.s3.buckets import existing_bucket, iter_buckets
from rucket.state.rows import applied_position
from rucket.validation.notifications import check_listener
from rucket.wire.http.headers import parse_number
from rucket.wire.s3.authentication import authenticate
from rucket.wire.s3.listener_access import ListenerAccess, authorize_listener
from rucket.wire.s3.protocol.error_document import message_of
from rucket.wire.s3.protocol.operation import S3Response
from rucket.wire.sigv4.canonical_request import SignedRequest

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    from rucket.model.records import BucketInfo
    from rucket.service.context import ServiceContext
    from rucket.service.notifications.live_events import LiveEvent
    from rucket.wire.s3.exchange import Exchange
    from rucket.wire.s3.protocol.operation import S3Request

LISTEN_OPERATION: Final = "ListenBucketNotification"
CHECK_INTERVAL_S: Final = 1.0
"""How often an idle stream checks the permissions and sends a space, which detects a disconnect."""

_TURN_S: Final = 0.004
_EVENTS_PER_STEP: Final = 32
_PING: Final = b'{"Records":null}\n'
_HEADERS: Final = (
    ("content-type", "text/event-stream"),
    ("cache-control", "no-cache"),
    ("x-accel-buffering", "no"),
    ("connection", "close"),
)


async def listen(exchange: Exchange, request: S3Request, context: ServiceContext) -> S3Response:
    """Authorizes a listener, and returns the response that streams its events."""
    with context.index.snapshot() as snapshot:
        after, _ = applied_position(snapshot)
    access = ListenerAccess(await _authorized_buckets(request, context))
    query = request.query
    rule = check_listener(
        query.get_all("events"), query.single("prefix") or "", query.single("suffix") or ""
    )
    ping_s = parse_number(query.get("ping", ""))
    if "ping" in query and not ping_s:
        raise InvalidArgument("ping must be a positive number of seconds.", ArgumentName="ping")
    subscription = Subscription(request.bucket, rule, after, request.requester.share_name)
    context.singleton(LiveEvents).admit(
        subscription.user, is_administrator=is_administrator(context.settings, request.requester)
    )
    if (audited := AUDITED_REQUEST.get()) is not None:
        audited.opened()
    stream = _Stream(exchange, request, context, subscription, access)
    framing = [("transfer-encoding", "chunked")] if stream.is_chunked else []
    return S3Response(headers=[*_HEADERS, *framing], body=stream.chunks(ping_s))


async def _authorized_buckets(request: S3Request, context: ServiceContext) -> list[BucketInfo]:
    if request.bucket is None:
        authorize_listener(request, None)
        owner_id = request.requester.canonical_id
        return [each async for each in iter_buckets(context) if each.owner_id == owner_id]
    bucket = context.index.read(partial(existing_bucket, name=request.bucket))
    authorize_listener(request, bucket)
    return [bucket]


class _Stream:
    def __init__(
        self,
        exchange: Exchange,
        request: S3Request,
        context: ServiceContext,
        subscription: Subscription,
        access: ListenerAccess,
    ) -> None:
        self.is_chunked = exchange.scope.get("http_version") != "1.0"
        self._exchange = exchange
        self._request = request
        self._context = context
        self._subscription = subscription
        self._access = access

    async def chunks(self, ping_s: int | None) -> AsyncIterator[bytes]:
        """Yields the body of the response."""
        feed, now_s = self._context.singleton(LiveEvents), self._context.clock.monotonic_s
        subscription = self._subscription
        with feed.subscribed(subscription):
            yield self._frame(b" ")
            sent_s = pinged_s = now_s()
            events: list[LiveEvent] = []
            try:
                while True:
                    events = events or await feed.take(subscription, CHECK_INTERVAL_S)
                    is_idle = now_s() - sent_s >= CHECK_INTERVAL_S / 2
                    if not events and not is_idle:
                        continue
                    async with feed.turns.turn(subscription.user):
                        data, events = self._filter(events)
                    if ping_s and now_s() - pinged_s >= ping_s:
                        data, pinged_s = data + _PING, now_s()
                    if data or is_idle:
                        yield self._frame(data or b" ")
                        sent_s = now_s()
            except S3Error as error:
                self._exchange.error_code = error.code
                yield self._ending(error)

    def _filter(self, events: list[LiveEvent]) -> tuple[bytes, list[LiveEvent]]:
        """Returns the lines to send, and the events for which the turn was too short."""
        now_s, rule = self._context.clock.monotonic_s, self._subscription.rule
        end_s, sent = now_s() + _TURN_S, []
        # The check follows the events, so it sees every revocation before them.
        request = self._reauthenticate()
        with self._context.index.snapshot() as snapshot:
            while True:
                step, events = events[:_EVENTS_PER_STEP], events[_EVENTS_PER_STEP:]
                permitted = self._access.permitted(request, step, snapshot)
                sent += [each for each in permitted if rule.matches(each.name, each.key)]
                if not events or now_s() >= end_s:
                    break
        if request.trail is not None:
            request.trail.record_streamed([f"{each.bucket}/{each.key}" for each in sent])
        return b"".join(each.line for each in sent), events

    def _ending(self, error: S3Error) -> bytes:
        """Returns the last bytes of the response.

        The Go SDK, which `mc` uses, reports a JSON error for every value of ``Err``. It shows a
        reason only if a request is refused. After a revocation, its response therefore completes,
        so that it reconnects. After other errors, a reconnection could succeed and hide a gap.
        """
        is_go = "minio-go/" in self._exchange.headers.get("user-agent", "")
        is_revoked = isinstance(error, AccessDenied | InvalidAccessKeyId | InvalidToken)
        field = "Reason" if is_go and (is_revoked or self.is_chunked) else "Err"
        line = msgspec.json.encode({"Records": None, field: f"{error.code}: {message_of(error)}"})
        return self._frame(line + b"\n") + (self._frame(b"") if is_go and is_revoked else b"")

    def _reauthenticate(self) -> S3Request:
        """Returns the request with the current time and the requester's current policies."""
        exchange, now_ms = self._exchange, self._context.clock.wall_ms()
        signed = SignedRequest(
            "GET", exchange.raw_path, exchange.raw_query, exchange.headers, exchange.remote
        )
        requester = authenticate(
            self._context, signed, exchange.received_ms, exchange.host_bucket, now_ms
        ).requester
        return msgspec.structs.replace(self._request, requester=requester, received_ms=now_ms)

    def _frame(self, data: bytes) -> bytes:
        return b"%x\r\n%b\r\n" % (len(data), data) if self.is_chunked else data
