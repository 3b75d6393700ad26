"""Follows this node's log for the clients that listen for events.

Every node has the whole log, so a listener receives the changes made through any node. A gateway
reads and encodes each event once, and only while it has listeners. The listeners share a bounded
buffer. A subscription that would miss an event fails instead of skipping the event.
"""

from __future__ import annotations

import logging
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Final, NamedTuple

import msgspec

from rucket.model.algorithms.fair_shares import FairShares
from rucket.model.errors import LogPositionLostError, OperatingError, S3Error, ServiceUnavailable
from rucket.service.context import GatewayContext
from rucket.service.index_prefetch import read_index
from rucket.service.overload.turns import Turns
from rucket.state.delivery.events import event_of
from rucket.state.delivery.minio_events import minio_name, minio_record, with_object_details
from rucket.state.delivery.superseded import is_superseded
from rucket.state.outcomes import NOOP_COUNT_MIN, noops_between, oldest_retained
from rucket.state.rows import applied_position

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from rucket.model.buckets.notifications import NotificationRule
    from rucket.model.records import ObjectMetadata
    from rucket.ports.index import Snapshot
    from rucket.ports.log import LogEntry, LogReader
    from rucket.ports.tasks import Promise
    from rucket.service.context import ServiceContext
    from rucket.state.delivery.events import Event

BUFFER_BYTES_MAX: Final = 32 * 1024 * 1024
POLL_INTERVAL_S: Final = 0.05
_READ_SIZE_BYTES_MAX: Final = 64 * 1024
_EVENTS_PER_TAKE: Final = 256
_BARRIER_INTERVAL_S: Final = 5.0
_ISOLATED_S_MAX: Final = 30.0

_logger = logging.getLogger(__name__)


class LiveEvent(NamedTuple):
    """An encoded event, and the fields of `Event` that decide who receives it."""

    sequence_number: int
    name: str
    bucket: str
    bucket_id: int
    owner_id: str
    key: str
    line: bytes
    metadata: ObjectMetadata | None
    may_be_noncurrent: bool

    @property
    def size_bytes(self) -> int:
        """The size that counts toward the buffer's limit."""
        if self.metadata is None:
            return len(self.line)
        return len(self.line) + len(msgspec.msgpack.encode((self.metadata.tags, self.metadata.acl)))


@dataclass(slots=True, eq=False)
class Subscription:
    """A listener's filter and progress.

    Attributes:
        bucket: The name of the bucket, or None for all buckets.
        after: The last log record before the listener connected.
        user: The user whose share of the listeners this subscription uses.
        cursor: The number of the next event in the shared buffer.
        failure: Why the subscription has ended, if it has.
    """

    bucket: str | None
    rule: NotificationRule
    after: int
    user: str = ""
    cursor: int = 0
    failure: str = ""
    wakeup: Promise[None] | None = None

    def needs(self, event: Event | LiveEvent, name: str) -> bool:
        """Whether the event matches. Bucket events always match, because they affect access."""
        return (
            self.bucket in (None, event.bucket)
            and event.sequence_number > self.after
            and (not event.key or self.rule.matches(name, event.key))
        )

    def wake(self) -> None:
        """Ends the listener's wait for events."""
        if self.wakeup is not None and not self.wakeup.done():
            self.wakeup.set_result(None)


class LiveEvents:
    """The listeners of a gateway process. Use `ServiceContext.singleton` to get the instance.

    Attributes:
        turns: Listeners filter their events in turns, so that they cannot stall other requests.
    """

    def __init__(self, context: ServiceContext) -> None:
        assert isinstance(context, GatewayContext), "only gateways have listeners"
        self._context = context
        self.turns = Turns(context.tasks)
        self._subscriptions: list[Subscription] = []
        self._places = FairShares(context.settings.listeners_max)
        self._buffer: dict[int, LiveEvent] = {}
        self._first = self._size_bytes = 0
        self._is_following = self._is_closed = False
        self._confirmed_s = 0.0

    def admit(self, user: str, *, is_administrator: bool) -> None:
        """Raises ServiceUnavailable unless the user may add a listener.

        Listeners never end on their own. A user below an equal share therefore displaces the newest
        listener of the user who has the most.
        """
        limit = self._context.settings.listeners_max
        if self._is_closed:
            raise ServiceUnavailable("The server is shutting down.")
        if self._places.allows(user, is_administrator=is_administrator):
            return
        held = self._places.held
        wanted, largest = held.get(user, 0) + 1, max(held, key=held.__getitem__, default=user)
        if wanted > self._places.equal_share(user) or wanted >= held.get(largest, 0):
            raise ServiceUnavailable(
                f"This worker process has reached its limit of {limit} event listeners, of which "
                "a part is reserved for other users. Close a listener, or raise the setting "
                "notifications.listeners_max."
            )
        newest = next(
            each
            for each in reversed(self._subscriptions)
            if each.user == largest and not each.failure
        )
        self._end(
            newest,
            "Another user needed this listener's place, and you had more than an equal share. "
            "Use fewer listeners, or raise the setting notifications.listeners_max.",
        )

    @contextmanager
    def subscribed(self, subscription: Subscription) -> Iterator[None]:
        """Collects events for a subscription until the context exits."""
        subscription.cursor = self._first + len(self._buffer)
        self._subscriptions.append(subscription)
        self._places.add(subscription.user)
        if not self._is_following:
            self._is_following = True
            self._context.tasks.spawn(self._follow(subscription.after), "live events")
        try:
            yield
        finally:
            self._subscriptions.remove(subscription)
            if not subscription.failure:
                self._places.release(subscription.user)
            self._trim()

    async def take(self, subscription: Subscription, timeout_s: float) -> list[LiveEvent]:
        """Returns a subscription's next events, which may be none, within `timeout_s`.

        Raises:
            ServiceUnavailable: The subscription has ended, so later events will be missed.
        """
        if subscription.cursor == self._first + len(self._buffer) and not subscription.failure:
            subscription.wakeup = self._context.tasks.promise()
            with suppress(TimeoutError):
                await self._context.tasks.within(timeout_s, subscription.wakeup)
        if subscription.failure:
            raise ServiceUnavailable(subscription.failure)
        start = subscription.cursor
        if start < self._first:
            raise ServiceUnavailable("Events were dropped, because the client read too slowly.")
        subscription.cursor = min(start + _EVENTS_PER_TAKE, self._first + len(self._buffer))
        events = (self._buffer[number] for number in range(start, subscription.cursor))
        return [event for event in events if subscription.needs(event, event.name)]

    def close(self) -> None:
        """Ends all subscriptions, so that they do not delay a shutdown."""
        self._is_closed = True
        self._fail("The server is shutting down.")

    def _fail(self, reason: str) -> None:
        for subscription in self._subscriptions:
            self._end(subscription, reason)

    def _end(self, subscription: Subscription, reason: str) -> None:
        if not subscription.failure:
            subscription.failure = reason
            self._places.release(subscription.user)
        subscription.wake()

    async def _follow(self, position: int) -> None:
        context = self._context
        self._confirmed_s = context.clock.monotonic_s()
        try:
            assert context.open_log is not None, "every gateway process can open the log"
            with closing(context.open_log()) as log:
                while self._subscriptions and not self._is_closed:
                    position = await self._advance(log, position)
        except (OperatingError, S3Error, OSError) as error:
            _logger.warning("The event listeners of this process are disconnected: %s", error)
        finally:
            self._is_following = False
            self._fail("This node cannot follow the changes. See the server's log.")

    async def _advance(self, log: LogReader, after: int) -> int:
        """Buffers the events of the next records, and returns the new position in the log."""
        context = self._context
        # A metadata database can be ahead of the local rows, which decide about permissions.
        with context.index.snapshot() as snapshot:
            last, _ = applied_position(snapshot)
        if last < after or after + 1 < oldest_retained(last, NOOP_COUNT_MIN):
            raise LogPositionLostError(after, last + 1)
        if last == after:
            await self._confirm_membership()
        else:
            entries = await context.tasks.run_blocking(log.read, after, last, _READ_SIZE_BYTES_MAX)
            encode = partial(self._encode, entries, tuple(self._subscriptions))
            self._publish(await read_index(context, encode))
            after, self._confirmed_s = entries[-1].sequence_number, context.clock.monotonic_s()
        if after == last:
            await context.tasks.sleep(POLL_INTERVAL_S)
        return after

    async def _confirm_membership(self) -> None:
        """Fails if the log is idle because this node has long been cut off from its cluster."""
        cluster, now_s = self._context.cluster, self._context.clock.monotonic_s
        if cluster is None or now_s() - self._confirmed_s < _BARRIER_INTERVAL_S:
            return
        try:
            await cluster.read_barrier()
        except OperatingError, S3Error:
            if now_s() - self._confirmed_s >= _ISOLATED_S_MAX:
                raise
        else:
            self._confirmed_s = now_s()

    def _encode(
        self, entries: Sequence[LogEntry], subscriptions: Sequence[Subscription], snapshot: Snapshot
    ) -> list[LiveEvent]:
        settings, found = self._context.settings, []
        noops = noops_between(snapshot, entries[0].sequence_number, entries[-1].sequence_number)
        for entry in entries:
            number = entry.sequence_number
            change = None if number in noops else event_of(entry, includes_locks=True)
            for event in () if change is None else change.as_s3_events():
                name = minio_name(event)
                if not any(each.needs(event, name) for each in subscriptions):
                    continue
                if event.is_replicated and is_superseded(entry, snapshot):
                    continue
                full = with_object_details(event, snapshot)
                record = minio_record(
                    full, settings.region, settings.node_id, settings.endpoint, encodes_key=False
                )
                line = msgspec.json.encode({"Records": [record]}) + b"\n"
                subject = event.bucket, event.bucket_id, event.owner_id, event.key
                metadata = full.metadata and msgspec.structs.replace(
                    full.metadata, content_headers={}, user_metadata={}, parts=(), streams=()
                )
                has_version = event.version is not None
                found.append(LiveEvent(number, name, *subject, line, metadata, has_version))
        return found

    def _publish(self, events: Sequence[LiveEvent]) -> None:
        for event in events:
            self._buffer[self._first + len(self._buffer)] = event
            self._size_bytes += event.size_bytes
        self._trim()
        for subscription in self._subscriptions if events else ():
            subscription.wake()

    def _trim(self) -> None:
        """Drops the events that every listener has taken, and the oldest beyond the size limit."""
        cursors = (each.cursor for each in self._subscriptions if each.cursor >= self._first)
        needed = min(cursors, default=self._first + len(self._buffer))
        while self._first < needed or self._size_bytes > BUFFER_BYTES_MAX:
            self._size_bytes -= self._buffer.pop(self._first).size_bytes
            self._first += 1
