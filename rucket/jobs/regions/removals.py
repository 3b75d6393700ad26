"""Sends removals ahead of a backlog while the other region has pending grants.

A grant waits for the earlier removals in its scope (`rucket.state.regions.removals`), and must not
also wait for hours of uploads. A round therefore reads the log from the stream's stored position,
and sends only the removals, with the data that replaces what they delete
(`rucket.jobs.regions.deletions`). If the other region has missed changes that are no longer in the
log, the round first scans the index for them.

Nothing is stored, and the stream sends the same changes again. A tombstone or a newer version
defeats an older version that is still in transit. The restriction lane runs the rounds and reports
their progress.
"""

from __future__ import annotations

import logging
import math
from functools import partial
from typing import TYPE_CHECKING, Final

from rucket.jobs.regions.changes import read_changes
from rucket.jobs.regions.deletions import DeletionsAhead
from rucket.jobs.regions.link import Link
from rucket.jobs.regions.queue import ChangeQueue
from rucket.jobs.regions.status import StreamStatus
from rucket.model.errors import OperatingError
from rucket.model.grant_order import DeliveryProgress, RemovalProgress
from rucket.service.geo.moves.move_order import MoveOrder
from rucket.service.geo.permissions.grant_order import catching_up_sync
from rucket.service.geo.permissions.removal_changes import (
    PendingRemovals,
    late_winners,
    logged_removals,
    pending_removals,
    stored_removals,
)
from rucket.service.geo.progress.full_sync import FullSync
from rucket.service.geo.progress.relayed_removals import relayed_removals
from rucket.service.geo.progress.stream_notes import SUPERSEDED
from rucket.state.changes import BucketChange
from rucket.state.commands import decode_command
from rucket.state.rules.stream_rules import stream_position

if TYPE_CHECKING:
    from collections.abc import Collection, Sequence

    from rucket.jobs.regions.changes import ChangedRows
    from rucket.jobs.regions.deletions import Backlog
    from rucket.jobs.regions.ports import StreamPorts
    from rucket.model.records import StreamPosition
    from rucket.ports.index import Snapshot
    from rucket.service.geo.progress.pending import PendingVersion
    from rucket.state.changes import Change

_READ_SIZE_BYTES_MAX: Final = 1024 * 1024
_POLL_S: Final = 0.05
_PENDING_INTERVAL_S: Final = 1.0
_RETRY_S_MIN: Final = 0.5
_RETRY_S_MAX: Final = 10.0

_logger = logging.getLogger(__name__)

Gap = tuple[int, int] | None
"""The timestamps between which the other region lacks changes that are no longer in the log."""


def gap_of(snapshot: Snapshot, stream: str) -> Gap:
    """Returns the period that a stream's full sync makes up for, if any."""
    sync = catching_up_sync(snapshot, stream)
    return None if sync is None else (sync.since_hlc, sync.told_from_hlc)


class _Round:
    """The progress of a round.

    Attributes:
        backlog: Has the position up to which removals have been queued.
        scan: The next page of the index, until the gap has been scanned.
        queue: The mark of a change is a timestamp up to which the round has no earlier changes.
        skipped: For each bucket, the mark at which a change could not be delivered.
    """

    def __init__(self, link: Link, backlog: Backlog, gap: Gap) -> None:
        self.backlog, self.gap = backlog, gap
        self.scan = None if gap is None else FullSync.of_objects()
        self.queue: ChangeQueue[int] = ChangeQueue(link, self.skip, is_scan=True)
        self.skipped: dict[str, int] = {}
        self.pending = PendingRemovals({})
        self.pending_at_s = -math.inf
        self.repeat_at_s = math.inf

    @property
    def queued_hlc(self) -> int:
        return self.gap[0] if self.gap and self.scan else self.backlog.sent.hlc

    def skip(self, version: PendingVersion) -> None:
        name = version.bucket_name
        mark = self.queue.bucket_marks().get(name, self.queued_hlc)
        self.skipped[name] = min(mark, self.skipped.get(name, mark))

    def progress(self) -> DeliveryProgress:
        unfinished, checked_hlc = dict(self.pending.oldest_hlcs), self.pending.checked_hlc
        for name, mark in (*self.queue.bucket_marks().items(), *self.skipped.items()):
            unfinished[name] = min(mark + 1, unfinished.get(name, mark + 1))
        hlc = self.queued_hlc if checked_hlc is None else min(self.queued_hlc, checked_hlc)
        return DeliveryProgress(hlc, unfinished)


class RemovalsAhead:
    """Sends the removals of this region to one other region, in a background task.

    Args:
        ports: Ports with readers and connections that the stream does not share.
        stream_link: The link of the stream, which leaves its bandwidth to the removals.

    Attributes:
        progress: What the last round has delivered.
        gap: The gap that `progress` takes into account.
    """

    def __init__(self, ports: StreamPorts, stream_link: Link) -> None:
        self._ports = ports
        self._now_s = ports.gateway.clock.monotonic_s
        self._link = Link(ports, stream_link.handshakes, StreamStatus(ports))
        self._link.superseded = stream_link.superseded
        stream_link.must_yield = lambda: self._round is not None and not self._round.queue.is_idle
        self._deletions = DeletionsAhead(ports, stream_link.handshakes)
        self.progress: RemovalProgress | None = None
        self._round: _Round | None = None
        self.gap: Gap = None
        self._is_running = False
        self._wanted_until_s = self._retry_at_s = -math.inf
        self._retry_s = _RETRY_S_MIN
        self._bug: Exception | None = None

    def update(self, *, is_wanted: bool) -> None:
        """Starts, continues or stops the work. It also stops unless this call is repeated soon."""
        if self._bug is not None:
            bug, self._bug = self._bug, None
            raise bug
        if not is_wanted:
            self._wanted_until_s = -math.inf
            return
        self._wanted_until_s = self._now_s() + _RETRY_S_MAX
        self._link.begin_step()
        self._link.end_step()
        if not self._is_running and self._now_s() >= self._retry_at_s:
            self._is_running = True
            self._ports.tasks.spawn(self._run(), "send removals")

    def reset(self, gap: Gap = None) -> None:
        """Discards all progress, because the other region may have lost what it has confirmed."""
        self._end_round()
        self.progress, self.gap, self._wanted_until_s = None, gap, -math.inf

    def _end_round(self) -> None:
        if self._round is not None:
            self._round.queue.abandon()
        self._round = None
        self._link.reset()

    async def _run(self) -> None:
        try:
            while self._now_s() < self._wanted_until_s:
                if not await self._step():
                    await self._link.wait(_POLL_S)
            if self._round is not None and not self._round.queue.is_idle:
                self._end_round()
            self._retry_s = _RETRY_S_MIN
        except OperatingError as error:
            # The stream meets the same error, and reports it.
            _logger.debug("removals for region %s: %s", self._ports.other.name, error)
            self._end_round()
            self._retry_at_s = self._now_s() + self._retry_s
            self._retry_s = min(2 * self._retry_s, _RETRY_S_MAX)
        except Exception as error:  # noqa: BLE001 -- raised in the lane's next step
            self._end_round()
            self._bug = error
        finally:
            self._is_running = False

    async def _step(self) -> bool:
        """Queues the next page, and updates `progress`. Returns whether there was a page."""
        self._link.check()
        if (current := await self._current_round()) is None:
            return False
        has_read = False
        if not current.queue.is_full:
            has_read = await (self._send_scanned if current.scan else self._send_logged)(current)
        self._link.check()
        if current is self._round:
            progress = self._link.superseded.limit(current.progress())
            self.progress = RemovalProgress(progress.hlc, progress.unfinished)
        return has_read

    async def _current_round(self) -> _Round | None:
        """Returns the round, after it has skipped what the stream has delivered in the meantime."""
        ports, current, now_s = self._ports, self._round, self._now_s()
        if current is not None and current.skipped:
            current.repeat_at_s = min(current.repeat_at_s, now_s + _RETRY_S_MAX)
            if now_s >= current.repeat_at_s and current.queue.is_idle and current.scan is None:
                self._end_round()
                current = None
        if current is not None and now_s - current.pending_at_s < _PENDING_INTERVAL_S:
            return current

        def read(snapshot: Snapshot) -> tuple[StreamPosition | None, Gap, PendingRemovals]:
            position, gap = stream_position(snapshot, ports.stream), gap_of(snapshot, ports.stream)
            return position, gap, pending_removals(snapshot, ports.stream)

        position, gap, pending = await ports.tasks.run_blocking(ports.index.read, read)
        if position is None or gap != self.gap or current is not self._round:
            return None
        if current is None:
            # The stream may not have loaded its state yet.
            skips = ports.gateway.index.read(partial(SUPERSEDED.read, stream=ports.stream))
            self._link.superseded.restore(skips)
            self._round = current = _Round(self._link, self._deletions.backlog_at(position), gap)
        current.backlog.skip_to(position)
        current.pending, current.pending_at_s = pending, now_s
        return current

    async def _send_scanned(self, current: _Round) -> bool:
        ports, since_hlc = self._ports, current.queued_hlc
        assert current.scan is not None, "the gap has not been scanned yet"
        page, following = await ports.tasks.run_blocking(current.scan.next, ports.index)
        select = partial(stored_removals, changes=page, since_hlc=since_hlc)
        removals = await ports.tasks.run_blocking(ports.index.read, select)
        await self._enqueue(current, removals, set(removals), is_scan=True)
        current.scan = following
        return True

    async def _send_logged(self, current: _Round) -> bool:
        ports = self._ports
        found, removals = await ports.tasks.run_blocking(self._read, current.backlog.sent)
        if any(isinstance(each, BucketChange) for each in removals):
            regions = ports.gateway.settings.other_regions
            pages = relayed_removals(
                ports.index, removals, ports.other.name, regions, sends_all=current.gap is not None
            )
            while (page := await ports.tasks.run_blocking(lambda: next(pages, None))) is not None:
                await self._enqueue(current, page, set(page), is_scan=True)
                while current.queue.is_full and current is self._round:
                    await self._link.wait(_POLL_S)
                    self._link.check()
        if removals:
            copies, replaced = await self._deletions.find_copies(current.backlog, found, removals)
            changes = list(dict.fromkeys([*copies, *removals]))
            await self._enqueue(current, changes, set(removals) - replaced, is_scan=False)
        current.backlog.sent = found.position
        return found.has_records

    def _read(self, position: StreamPosition) -> tuple[ChangedRows, list[Change]]:
        """Returns a page of the log, and its removals. This call blocks."""
        ports = self._ports
        found = read_changes(ports.index, ports.log, position, _READ_SIZE_BYTES_MAX)
        if not found.needs_commit:
            return found, []
        bounds = position.sequence_number, found.position.sequence_number
        entries = ports.log.read(*bounds, _READ_SIZE_BYTES_MAX)
        commands = [decode_command(each.payload) for each in entries]
        with ports.index.snapshot() as snapshot:
            winners = late_winners(snapshot, commands, ports.gateway.settings.region)
            return found, [*logged_removals(snapshot, found.changes), *winners]

    async def _enqueue(
        self,
        current: _Round,
        changes: Sequence[Change],
        independent: Collection[Change],
        *,
        is_scan: bool,
    ) -> None:
        if not changes or current is not self._round:
            return
        ports = self._ports
        moves = MoveOrder(
            ports.gateway.settings.region,
            ports.tasks,
            lambda find: ports.tasks.run_blocking(ports.index.read, find),
            ports.outgoing,
            ports.other,
            current.skip,
        )
        prepared = await moves.prepare(changes, is_scan=is_scan)
        await current.queue.add(prepared, current.queued_hlc, independent=independent)
