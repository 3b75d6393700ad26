"""Sends the changes of one source, such as the log or a full sync, over several connections.

::

    add ──> SendOrder ──> sequences ─┐
                     ├──> small ─────┼── WANTED ──> small, medium (one request) or large (pieces)
                     └──> offers ────┘

`rucket.service.geo.sending.send_order` decides when a change may start, and
`rucket.jobs.regions.window` decides how much is in flight. A queue holds only the names of changes.
Rows and data are read once the window has admitted a request, so memory does not depend on the
backlog.

An offer is a version without its data. Versions above `SMALL_SIZE_BYTES_MAX` are always offered
first, because the other region may already have them.
"""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING, Final, NamedTuple

import msgspec

from rucket.jobs.regions.link import AbandonedError
from rucket.jobs.regions.pieces import WindowedPieces
from rucket.jobs.regions.window import REQUEST_COUNT_MAX, Traffic
from rucket.model.errors import RegionRejectedError
from rucket.model.messages.region_messages import Result, SentAccessKey, SentEntity, SentUser
from rucket.service.geo.sending import outgoing
from rucket.service.geo.sending.delivery import MERGED
from rucket.service.geo.sending.send_order import Entry, SendOrder, plan
from rucket.state.changes import VersionChange
from rucket.state.rows import applied_position

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Collection, Iterable, Sequence

    from rucket.jobs.regions.link import Link
    from rucket.model.messages.region_messages import BatchResponse
    from rucket.service.geo.progress.pending import PendingVersion
    from rucket.service.geo.sending.outgoing import OutgoingBatch
    from rucket.state.changes import Change


CHANGE_COUNT_MAX: Final = 4000
"""The number of unfinished changes at which a queue is full."""

_MEDIUM_FACTOR: Final = 8
"""A medium body, which is sent in a single request, is at most this many times a small one."""

_OFFER_SIZE_BYTES_MIN: Final = 16 * 1024
_LARGE_COUNT_MIN: Final = 3
_AHEAD_PAUSE_S_MAX: Final = 1.0
_IDENTITIES: Final = (SentAccessKey, SentEntity, SentUser)
_MS_PER_S: Final = 1000
_CLASHES: Final = "a bucket with the same name has a different owner in that region"


class _Item[M](NamedTuple):
    """A change that needs a request. `size_bytes` is the size of the data to send."""

    entry: Entry[M]
    change: Change
    size_bytes: int


@dataclass(slots=True)
class _Route[M]:
    """Items that are sent in the same way.

    Attributes:
        data_size_bytes_max: The largest body that a message includes, or 0 for offers.
        is_sequence: Whether the items must be sent in their order.
    """

    traffic: Traffic
    data_size_bytes_max: int
    is_sequence: bool = False
    items: deque[_Item[M]] = field(default_factory=deque)
    is_dispatching: bool = False


class ChangeQueue[M]:
    """Delivers changes in the background, until it fails or is abandoned.

    Args:
        skip: Takes over an undeliverable version before its change counts as finished.
        is_scan: Whether the other region probably has most of the data already.

    Attributes:
        ahead_ms: How far a postponed change was ahead of the other region's clock.
        has_all_writes: Returns whether every undelivered write of this region is in this queue.
    """

    def __init__(
        self, link: Link, skip: Callable[[PendingVersion], None], *, is_scan: bool
    ) -> None:
        self._link = link
        self._ports = link.ports
        self._skip = skip
        self._is_scan = is_scan
        self._order: SendOrder[M] = SendOrder()
        small_bytes = outgoing.SMALL_SIZE_BYTES_MAX
        sequence_bytes = 0 if is_scan else small_bytes
        self._sequences = _Route[M](Traffic.SMALL, sequence_bytes, is_sequence=True)
        self._offers = _Route[M](Traffic.SMALL, 0)
        self._small = _Route[M](Traffic.SMALL, small_bytes)
        self._medium = _Route[M](Traffic.BULK, _MEDIUM_FACTOR * small_bytes)
        self._large: deque[_Item[M]] = deque()
        self._large_count = self._large_bytes = 0
        self._is_stopped = self._is_release_due = False
        self.ahead_ms = 0
        self.has_all_writes: Callable[[], bool] = lambda: False

    @property
    def is_idle(self) -> bool:
        """Whether all changes are finished."""
        return not self._order

    @property
    def is_full(self) -> bool:
        """Whether the caller should wait before it adds more changes."""
        return len(self._order) >= CHANGE_COUNT_MAX

    @property
    def waits_for_clock(self) -> bool:
        """Whether the other region's clock has not yet reached the timestamp of a change."""
        return self._order.has_postponed

    def resume_mark(self, default: M) -> M:
        """Returns the mark of the oldest unfinished change, or `default` if there is none."""
        return self._order.oldest_mark(default)

    def bucket_marks(self) -> dict[str, M]:
        """Returns the mark of each bucket's oldest unfinished object change."""
        return self._order.oldest_marks()

    def abandon(self) -> None:
        """Starts no more requests, and ignores the results of those in flight."""
        self._is_stopped = True

    async def add(
        self,
        changes: Sequence[Change],
        mark: M,
        *,
        may_repeat: bool = False,
        is_announced: bool = False,
        independent: Collection[Change] = (),
    ) -> None:
        """Queues changes.

        Args:
            mark: The progress from which the changes are found again after a failure.
            may_repeat: Whether an earlier attempt may have delivered the changes.
            is_announced: Whether the restrictions among the changes are already in effect there.
            independent: The deletions that need not wait for the versions of other keys.
        """
        if not changes:
            return
        ports = self._ports
        found = await ports.tasks.run_blocking(ports.index.read, partial(plan, changes=changes))
        if len(found) < len(changes):
            omitted = set(changes).difference(each.change for each in found)
            self._link.suspects -= omitted
            self._supersede(each for each in changes if each in omitted)
        for planned in found:
            is_offered = may_repeat and planned.size_bytes >= _OFFER_SIZE_BYTES_MIN
            sends_data = not (self._is_scan or is_offered)
            is_independent = bool(independent) and planned.change in independent
            self._order.add(Entry(planned, mark, sends_data, is_announced, is_independent))
        self._release()

    def _supersede(self, changes: Iterable[Change]) -> None:
        """Records changes that are skipped because their versions no longer exist."""
        _, applied_hlc = self._ports.gateway.index.read(applied_position)
        for change in changes:
            if isinstance(change, VersionChange):
                self._link.superseded.add(change, applied_hlc)

    # --- Starting requests

    def _release(self) -> None:
        if self._is_stopped or self._is_release_due:
            return
        versions, sequence = self._order.release()
        for entry in versions:
            change, size_bytes = entry.planned.change, entry.planned.size_bytes
            if entry.sends_data and size_bytes <= outgoing.SMALL_SIZE_BYTES_MAX:
                self._push(self._small, _Item(entry, change, size_bytes))
            else:
                self._push(self._offers, _Item(entry, change, 0))
        for entry in sequence:
            change, size_bytes = entry.planned.change, entry.planned.size_bytes
            has_data = not self._is_scan and size_bytes <= outgoing.SMALL_SIZE_BYTES_MAX
            self._push(self._sequences, _Item(entry, change, size_bytes if has_data else 0))

    def _push(self, route: _Route[M], item: _Item[M]) -> None:
        route.items.append(item)
        if not route.is_dispatching:
            route.is_dispatching = True
            self._spawn(partial(self._dispatch, route))

    def _spawn(self, work: Callable[[], Awaitable[None]], items: Sequence[_Item[M]] = ()) -> None:
        async def run() -> None:
            try:
                await work()
            except AbandonedError:
                pass
            except Exception as error:  # noqa: BLE001 -- raised in the stream's next step
                if not self._is_stopped:
                    self._is_stopped = True
                    changes = (each.entry.planned.change for each in items)
                    self._link.fail(error, changes, is_scan=self._is_scan)

        self._ports.tasks.spawn(run(), "send changes")

    async def _dispatch(self, route: _Route[M]) -> None:
        while route.items:
            items, size_bytes = self._take_batch(route)
            reservation = await self._link.reserve(route.traffic, size_bytes, self._is_abandoned)
            send = partial(self._send, route, items)
            self._spawn(partial(self._link.run, reservation, send), items)
        route.is_dispatching = False

    def _take_batch(self, route: _Route[M]) -> tuple[list[_Item[M]], int]:
        """Returns the items of the next request, and the bytes that it has in flight at a time."""
        items, size_bytes, limit_bytes = [], 0, self._link.window.batch_size_bytes
        while route.items and (route.is_sequence or size_bytes < limit_bytes):
            items.append(route.items.popleft())
            size_bytes += outgoing.ROW_SIZE_BYTES + items[-1].size_bytes
            if route is self._medium:
                return items, size_bytes
        return items, min(size_bytes, outgoing.BATCH_SIZE_BYTES_MAX)

    def _is_abandoned(self) -> bool:
        return self._is_stopped

    # --- Batches

    async def _send(self, route: _Route[M], items: list[_Item[M]]) -> int:
        """Sends items, one batch after the other. Returns the number of bytes."""
        ports, size_bytes, limit_bytes = self._ports, 0, route.data_size_bytes_max
        build = partial(
            ports.outgoing.build_batch, with_data=limit_bytes > 0, data_size_bytes_max=limit_bytes
        )
        while items:
            sent = await ports.tasks.run_blocking(build, [each.change for each in items])
            has_identities = any(isinstance(each, _IDENTITIES) for each in sent.batch.changes)
            if has_identities and not self._is_scan:
                # A batch holds the current state, so the creation of a key may carry its later
                # deletion. The lane must deliver the key's replacement first.
                await self._link.wait_for_lane()
            response = None
            if sent.batch.changes and not self._is_stopped:
                batch = msgspec.structs.replace(sent.batch, is_in_order=self._is_in_order(items))
                response = await ports.tasks.run_blocking(ports.other.send_changes, batch)
                size_bytes += sent.size_bytes
            if self._is_stopped:
                break
            covered, items = items[: sent.change_count], items[sent.change_count :]
            if not self._settle(covered, sent, response):
                self._postpone(items)
                break
            self._release()
        return size_bytes

    def _is_in_order(self, items: Sequence[_Item[M]]) -> bool:
        """Returns whether the deletions among some items follow all earlier writes."""
        is_complete = self.has_all_writes() and self._link.superseded.is_empty
        return is_complete and not any(each.entry.overtakes for each in items)

    def _settle(
        self, items: Sequence[_Item[M]], sent: OutgoingBatch, response: BatchResponse | None
    ) -> bool:
        """Acts on the results of a batch. Returns False if the other region's clock is behind."""
        results = () if response is None else response.results
        if Result.NOT_NOW in results and Result.AHEAD not in results:
            raise RegionRejectedError(
                f"region {self._ports.other.name} is not ready to apply the replicated changes yet"
            )
        if response is not None and Result.AHEAD in results:
            self.ahead_ms = response.ahead_ms
            self._postpone(items)
            return False
        if response is not None and response.ahead_ms:  # The receiver has waited for its clock.
            self._ports.observer.waits(self._ports.other.name)
        for unreadable in sent.unreadable:
            self._skip(unreadable.version)
        if len(sources := set(sent.sources)) < len(items):
            unread = {(each.version.bucket_name, each.version.key) for each in sent.unreadable}
            self._supersede(
                item.change
                for source, item in enumerate(items)
                if source not in sources and unread.isdisjoint(item.entry.planned.keys)
            )
        for index, result in enumerate(results):
            if result in MERGED:
                self._link.superseded.confirm(sent.batch, sent.batch.changes[index])
            elif result is Result.CLASHES:
                self._skip(sent.as_pending(index, _CLASHES))
            elif result is Result.NEEDS_REPLACEMENT:
                self._skip(sent.as_premature(index))
            elif result is Result.WANTED:
                self._request_data(items[sent.sources[index]], sent, index)
        self._link.status.count_sent(len(results) - results.count(Result.WANTED))
        for item in items:
            self._order.accept(item.entry)
            self._close(item.entry)
        return True

    def _postpone(self, items: Sequence[_Item[M]]) -> None:
        """Repeats changes after a pause, in which the other region's clock can catch up."""
        for item in items:
            item.entry.is_ahead = True
            self._close(item.entry)
        if not self._is_release_due:
            self._is_release_due = True
            self._ports.observer.waits(self._ports.other.name)
            self._spawn(self._release_later)

    async def _release_later(self) -> None:
        await self._ports.tasks.sleep(min(self.ahead_ms / _MS_PER_S, _AHEAD_PAUSE_S_MAX))
        self._is_release_due = False
        self._release()

    def _close(self, entry: Entry[M]) -> None:
        """Records that one request or transfer of a change has ended."""
        entry.open_count -= 1
        if entry.open_count:
            return
        if entry.is_ahead:
            self._order.postpone(entry)
            return
        self._order.finish(entry)
        self._link.suspects.discard(entry.planned.change)
        if not self._order:
            self._link.wake()

    # --- Data that the other region has asked for

    def _request_data(self, item: _Item[M], sent: OutgoingBatch, index: int) -> None:
        content, change = sent.contents[index], item.change
        assert content is not None, "delete markers have no data"
        assert isinstance(change, VersionChange), "only object versions have data"
        name = sent.as_pending(index, "").version
        wanted = _Item(
            item.entry, msgspec.structs.replace(change, version=name), outgoing.size_of(content)
        )
        item.entry.open_count += 1
        # If a version was requested in spite of its size, its data could not be attached.
        if item.size_bytes or wanted.size_bytes > self._single_request_bytes_max():
            self._large.append(wanted)
            self._start_large()
        else:
            self._push(self._small if sent.is_small(index) else self._medium, wanted)

    def _single_request_bytes_max(self) -> int:
        return min(2 * self._link.window.piece_size_bytes, self._medium.data_size_bytes_max)

    def _start_large(self) -> None:
        """Starts enough transfers to keep the window full while others open or finish."""
        while self._large and (
            self._large_count < _LARGE_COUNT_MIN
            or (
                self._large_count < REQUEST_COUNT_MAX
                and self._large_bytes < 2 * self._link.window.size_bytes
            )
        ):
            item = self._large.popleft()
            self._large_count += 1
            self._large_bytes += item.size_bytes
            self._spawn(partial(self._send_large, item), [item])

    async def _send_large(self, item: _Item[M]) -> None:
        on_progress = partial(self._on_progress, item.entry)
        pieces = WindowedPieces(self._link, item.change, self._is_abandoned, on_progress)
        unreadable = await pieces.transfer()
        if self._is_stopped:
            return
        if unreadable is not None:
            self._skip(unreadable)
        elif pieces.delivered is None:
            self._supersede([item.change])
        else:
            self._link.superseded.confirm(pieces.delivered, pieces.delivered.changes[0])
        self._large_count -= 1
        self._large_bytes -= item.size_bytes
        self._close(item.entry)
        self._start_large()
        self._release()

    def _on_progress(self, entry: Entry[M]) -> None:
        if not self._is_stopped:
            self._link.suspects.discard(entry.planned.change)
