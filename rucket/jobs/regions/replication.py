"""The replication stream that sends every local change to another region at least once.

The stream reads the applied log records after its position, deduplicates the changed rows, and
queues them (`rucket.jobs.regions.queue`). The queue sends the current state of those rows in the
background. The position before the oldest unfinished change is committed every second, so that a
new leader can resume.

After any failure, the stream returns to the committed position and retries indefinitely.
`rucket.jobs.regions.status` describes its states.

If there is no position yet or the log has been truncated past it, a full sync runs concurrently
(`rucket.service.geo.progress.full_sync`). The position advances past a change only after the other
region has received the change, or after a durable record obliges the stream to send it later. An
unreadable version is recorded as pending (`rucket.jobs.regions.retries`). An entity that the other
region does not support yet is withheld, and all entities are sent after that region's upgrade.
"""

from __future__ import annotations

import logging
import math
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Final

from rucket.jobs.regions.absence_end import AbsenceEnd
from rucket.jobs.regions.changes import ChangedRows, read_changes
from rucket.jobs.regions.confirmations import Confirmations
from rucket.jobs.regions.connection import Connection, StoredProgress
from rucket.jobs.regions.deletions import DeletionsAhead
from rucket.jobs.regions.handshakes import Handshakes
from rucket.jobs.regions.kept_data_release import KeptDataRelease
from rucket.jobs.regions.link import Link
from rucket.jobs.regions.ports import StreamPorts
from rucket.jobs.regions.removals import RemovalsAhead
from rucket.jobs.regions.retries import Retries
from rucket.jobs.regions.status import Phase, StreamStatus
from rucket.jobs.regions.withholding import Withholding
from rucket.jobs.runner import Job, StepResult, no_work
from rucket.jobs.stream_backlog import lag_s
from rucket.model.errors import (
    LogPositionLostError,
    OperatingError,
    RegionRejectedError,
    RegionUnreachableError,
)
from rucket.model.grant_order import DeliveryProgress
from rucket.model.hlc import LOGICAL_BITS
from rucket.model.jobs.holds import Hold, HoldReason
from rucket.model.messages.region_messages import Batch
from rucket.model.records import StreamPosition
from rucket.ports.jobs import JobName
from rucket.service.geo.membership.absences import end_inherited_waiver
from rucket.service.geo.membership.closing import check_report, is_reused, report_in
from rucket.service.geo.membership.joining import join_if_new
from rucket.service.geo.moves.move_order import MoveOrder
from rucket.service.geo.progress.full_sync import FullSync
from rucket.service.geo.progress.kept_data import keep_until_expiry
from rucket.service.geo.progress.relayed_removals import relayed_removals
from rucket.service.geo.progress.stream_notes import (
    CONFIRMED,
    FULL_SYNC,
    OUTDATED,
    STATE,
    SUPERSEDED,
)
from rucket.state.changes import (
    BucketChange,
    RemovalChange,
    VersionChange,
    changes_of,
    should_replicate,
)
from rucket.state.commands import decode_command
from rucket.state.rows import applied_position
from rucket.state.rules.stream_rules import stream_position

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Sequence

    from rucket.model.messages.region_messages import RegionHandshake
    from rucket.ports.index import Snapshot
    from rucket.ports.log import LogEntry
    from rucket.state.changes import Change
    from rucket.state.commands import StreamNote

__all__ = ["RegionStream", "StreamPorts"]

_READ_SIZE_BYTES_MAX: Final = 1024 * 1024
_COMMIT_INTERVAL_S: Final = 1.0
_HANDSHAKE_INTERVAL_S: Final = 5.0
_POLL_INTERVAL_S: Final = 0.05
_RETRY_S: Final = 1.0
_RETRY_DELAY_S_MIN: Final = 0.2
_RETRY_DELAY_S_MAX: Final = 2.0
_LOCAL_FAILURES_MAX: Final = 2
_FAILS_LOCALLY: Final = "this region keeps failing to read or record its changes"
_CLOCK_IS_BEHIND: Final = "the remote region's clock is behind"

_logger = logging.getLogger(__name__)


class RegionStream:
    """Sends changes to another region.

    Args:
        wait_for_lane: Gives the lane (`rucket.jobs.regions.restrictions`) a head start.

    Attributes:
        name: The stream name under which the position is stored.
        lag_reported_at_s: See `WatchedStream`.
    """

    def __init__(
        self, ports: StreamPorts, wait_for_lane: Callable[[], Awaitable[bool]] | None = None
    ) -> None:
        self._ports = ports
        self._tasks = ports.tasks
        self._clock = ports.gateway.clock
        self.name = ports.stream
        self._status = StreamStatus(ports)
        self._handshakes = Handshakes(ports)
        self._withholding = Withholding(ports, self._handshakes)
        self._confirmations = Confirmations(ports)
        self._deletions = DeletionsAhead(ports, self._handshakes)
        self._absence_end = AbsenceEnd(ports)
        self._kept_data = KeptDataRelease(ports, self._refresh_handshake)
        self._moves = MoveOrder(
            ports.gateway.settings.region,
            ports.tasks,
            lambda find: ports.tasks.run_blocking(ports.index.read, find),
            ports.outgoing,
            ports.other,
            lambda deletion: self._retries.skip(deletion),  # noqa: PLW0108 -- created below
        )
        self.lag_reported_at_s = -math.inf
        self._created_hlc = self._now_hlc()
        self._link = Link(ports, self._handshakes, self._status, wait_for_lane)
        self._retries = Retries(self._link, partial(self._prepare, is_scan=True))
        self._connection = self._new_connection()
        self._attempted_number = 0  # An earlier attempt may have sent the records up to here.
        self._failed_number = 0  # The stream had read up to here at its last failure.
        self._local_failure_count = 0
        self._stored_skips: dict[str, tuple[int, int]] = {}
        self._delay_s = _RETRY_DELAY_S_MIN

    @property
    def replicated(self) -> dict[str, int] | None:
        """The other region's bucket replication progress (`RegionHandshake`)."""
        return self._handshakes.replicated

    def progress(self) -> DeliveryProgress:
        """Returns what has been delivered by bucket. The stored position may be further ahead."""
        connection, superseded = self._connection, self._link.superseded
        progress = DeliveryProgress(0)
        if connection.position is not None:
            marks = connection.queue.bucket_marks()
            unfinished = {name: marks[name].hlc + 1 for name in marks}
            progress = DeliveryProgress(connection.position.hlc, unfinished)
            superseded.forget_until(progress)
        if connection.full_sync is not None or self._retries.has_unrecorded:
            progress = DeliveryProgress(0)
        return superseded.limit(progress)

    def removals_ahead(self, ports: StreamPorts) -> RemovalsAhead:
        """Returns the sender that lets removals overtake this stream, on other ports."""
        return RemovalsAhead(ports, self._link)

    def job(self) -> Job:
        """Returns the replication job.

        The job does not send anything until this region has joined multi-region replication.
        """
        has_joined = False
        not_joined = Hold(HoldReason.NOT_JOINED, "this region has not joined the other regions")

        async def replicate() -> StepResult:
            nonlocal has_joined
            has_joined = has_joined or await join_if_new(self._ports.gateway)
            await end_inherited_waiver(self._ports.gateway, self._ports.other.name)
            return await self.step() if has_joined else StepResult(_RETRY_S)

        return Job(
            name=JobName.REGION_REPLICATION,
            part=self._ports.other.name,
            step=replicate,
            leader_only=True,
            retry_s=_RETRY_S,
            corruption_retry_s=_RETRY_S,
            stand_by=self.reset,
            holds=lambda: self._holds() if has_joined else [not_joined],
        )

    def _holds(self) -> list[Hold]:
        name, backlog, holds = self._ports.other.name, self._retries.backlog, []
        if self._status.phase not in (Phase.FOLLOWING, Phase.FILLING):
            detail = f"changes cannot be sent to region {name}: {self._status.state.reason}"
            holds.append(Hold(HoldReason.REGION_UNAVAILABLE, detail))
        if (oldest := backlog.oldest) is not None:
            detail = f"a version cannot be sent to region {name}: {oldest.reason}"
            place = oldest.bucket_name, oldest.key
            holds.append(Hold(HoldReason.REGION_BEHIND, detail, *place, backlog.version_count))
        return holds

    async def step(self) -> StepResult:
        """Sends the next changes.

        Raises:
            OperatingError: The local region cannot be read or written at the moment.
        """
        self._link.begin_step()
        try:
            if self._connection.position is None:
                await self._begin()
            elif self._handshakes.age_s > _HANDSHAKE_INTERVAL_S:
                await self._refresh_handshake()
            await self._confirmations.step()
            if self._connection.full_sync is None:
                self._connection.fill(await self._withholding.start_due_sync(self._now_hlc()))
            await self._absence_end.check()
            await self._kept_data.check()
            self._link.check()
            result = await self._send_next()
        except RegionUnreachableError as error:
            return StepResult(await self._handle_failure(Phase.UNREACHABLE, str(error)))
        except RegionRejectedError as error:
            delay_s = await self._handle_failure(Phase.REFUSED, str(error))
            with suppress(OperatingError):  # The next refusal continues the work.
                await self._deletions.send()
            return StepResult(delay_s)
        except Exception as error:
            self.reset()  # A failed transfer is repeated only from the committed position.
            self._local_failure_count += 1
            if (
                isinstance(error, OperatingError)
                and self._local_failure_count > _LOCAL_FAILURES_MAX
            ):
                with suppress(OperatingError):
                    await self._handle_failure(Phase.WAITING, f"{_FAILS_LOCALLY}: {error}")
            raise
        finally:
            self._link.end_step()
        if not self._status.has_failed:
            self._delay_s = _RETRY_DELAY_S_MIN
        return result

    def reset(self) -> None:
        """Discards in-memory progress, because another node may advance the committed position."""
        if self._connection.position is not None:
            self._failed_number = max(
                self._failed_number, self._connection.position.sequence_number
            )
        self._connection.close()
        self._connection = self._new_connection()
        self._retries.reset()
        self._link.reset()

    def _new_connection(self) -> Connection:
        return Connection(self._ports, self._retries, partial(self._prepare, is_scan=True))

    async def _handle_failure(self, phase: Phase, reason: str) -> float:
        """Reverts to the committed position and returns an exponential backoff delay."""
        self.reset()  # The next node that responds may have lost data.
        if self._status.fail(phase, reason, self._handshakes.ahead_ms):
            await self._status.commit()
        delay_s = self._delay_s * self._ports.gateway.random.uniform(0.5, 1.0)
        self._delay_s = min(2 * self._delay_s, _RETRY_DELAY_S_MAX)
        return delay_s

    # --- Handshake and position

    async def _refresh_handshake(self) -> bool:
        """Repeats the handshake, and restarts the stream if the other region has lost data.

        This detects data loss even if the connection was never interrupted. Returns whether the
        stream was restarted.
        """
        handshake = await self._handshakes.perform()
        if handshake.outdated_hlc:  # The other region's stream may be unable to report this.
            await self._check_report(handshake)
        heard, known = handshake.heard, self._connection.heard
        if known is None:
            return False
        has_known = heard is not None and heard.sequence_number >= known.sequence_number
        if has_known and not self._is_in_earlier_log(heard, known):
            return False
        self.reset()
        await self._begin()
        return True

    async def _check_report(self, handshake: RegionHandshake) -> None:
        await check_report(
            self._ports.gateway,
            report_in(handshake, self._ports.gateway.settings.region),
            partial(self._tasks.run_blocking, is_reused, self._ports.log),
        )

    async def _begin(self) -> None:
        connection = self._connection
        handshake = await self._handshakes.perform()
        await self._check_report(handshake)
        position, full_sync = await self._tasks.run_blocking(self._load)
        self._link.superseded.restore(self._stored_skips)
        heard, new_sync = handshake.heard, None
        if heard is None:  # The region is new or has lost its data.
            new_sync = self._new_full_sync(position)
        elif heard.sequence_number < position.sequence_number:
            # The region was restored from a backup. Its own later writes are not in the local log.
            new_sync, position = self._new_full_sync(position, heard.hlc), heard
        elif self._is_in_earlier_log(heard, position):
            new_sync, heard = self._new_full_sync(position, heard.hlc), None
        if new_sync is not None or handshake.is_catching_up:
            await keep_until_expiry(self._ports.gateway, self._ports.other.name)
        connection.fill(new_sync or full_sync)
        self._update_state()
        if new_sync is not None:
            # Once the region has received a position, its handshake no longer reveals the loss.
            await self._status.commit(position, FULL_SYNC.update(new_sync))
        connection.position, connection.heard = position, None if heard is None else position

    def _is_in_earlier_log(self, heard: StreamPosition | None, position: StreamPosition) -> bool:
        """Returns whether the other region has fallen back to a position in an earlier local log.

        A restore starts a new log, whose numbers may be lower than those of the earlier log. If the
        other region returns with old state afterwards, only the timestamps reveal its loss.
        """
        if heard is None or heard.hlc >= position.hlc:
            return False
        with self._ports.gateway.index.snapshot() as snapshot:
            return heard.hlc < CONFIRMED.read(snapshot, self.name)

    def _load(self) -> tuple[StreamPosition, FullSync | None]:
        with self._ports.index.snapshot() as snapshot:
            position = stream_position(snapshot, self.name)
            self._withholding.load(snapshot)
            self._stored_skips = SUPERSEDED.read(snapshot, self.name)
            applied = StreamPosition(*applied_position(snapshot))
            self._attempted_number = applied.sequence_number
            if (state := STATE.read(snapshot, self.name)) is not None:
                self._status.sent_count = state.sent_count
            full_sync = FULL_SYNC.read(snapshot, self.name)
        if full_sync is not None:
            return position or applied, full_sync
        return position or applied, self._new_full_sync(applied) if position is None else None

    def _new_full_sync(self, position: StreamPosition, since_hlc: int = 0) -> FullSync:
        """Returns the initial state for a full sync.

        While the sync runs, the stream continues to follow the log from `position`.

        `since_hlc` is the time at which the other region fell behind. The default is the current
        time.
        """
        return FullSync(since_hlc=since_hlc or self._now_hlc(), told_from_hlc=position.hlc)

    def _now_hlc(self) -> int:
        return self._clock.wall_ms() << LOGICAL_BITS

    async def _start_full_sync(self, reason: str) -> None:
        """Starts a full sync and skips to the current end of the log."""
        connection = self._connection
        assert connection.position is not None, "the replication stream has started"
        _logger.warning(
            "starting a full sync with region %s, because %s", self._ports.other.name, reason
        )
        since_hlc = connection.position.hlc
        if connection.full_sync is not None:
            since_hlc = min(since_hlc, connection.full_sync.since_hlc or since_hlc)
        connection.position = await self._tasks.run_blocking(self._applied)
        connection.fill(self._new_full_sync(connection.position, since_hlc))
        self._update_state()

    def _applied(self) -> StreamPosition:
        with self._ports.index.snapshot() as snapshot:
            return StreamPosition(*applied_position(snapshot))

    async def _save_progress(self, *, is_urgent: bool = False) -> None:
        """Records the position up to which all changes have arrived, so that a new leader can
        resume.

        The position is stored in the other region first and then locally. The local position
        is therefore never ahead of what the other region is known to have stored.
        """
        connection = self._connection
        assert connection.position is not None, "the replication stream has started"
        position = connection.queue.resume_mark(connection.position)
        skips = self._link.superseded.summary(position.hlc)
        has_new_skips = skips != self._stored_skips
        await self._retries.record()  # This covers every transfer that `position` has passed.
        self._update_state()
        full_sync = connection.full_sync
        recorded = StoredProgress(position, self._status.state, full_sync)
        now_s = self._clock.monotonic_s()
        has_state_changed = connection.stored is None or recorded[1:] != connection.stored[1:]
        is_due = is_urgent or now_s - connection.stored_at_s >= _COMMIT_INTERVAL_S
        has_recovered = self._has_recovered(position)
        has_news = has_state_changed or (connection.has_moved and is_due)
        has_news = (has_news and recorded != connection.stored) or (has_new_skips and is_due)
        if not (has_recovered or has_news):
            return
        if self._handshakes.age_s > _COMMIT_INTERVAL_S and await self._refresh_handshake():
            return  # The new position would have concealed that the region has lost data.
        confirmations = await self._tell(position)
        if has_recovered:
            self._status.recover()
            self._update_state()
            recorded = StoredProgress(position, self._status.state, full_sync)
        if connection.stored is not None and position != connection.stored.position:
            self._local_failure_count = 0
        note = FULL_SYNC.deletion() if full_sync is None else FULL_SYNC.update(full_sync)
        if has_new_skips:
            self._link.superseded.note_stored(skips)
            confirmations.append(SUPERSEDED.update(skips) if skips else SUPERSEDED.deletion())
        await self._status.commit(position, note, *confirmations)
        self._stored_skips = skips
        connection.stored, connection.stored_at_s, connection.heard = recorded, now_s, position
        connection.has_moved = position != connection.position

    async def _tell(self, position: StreamPosition) -> list[StreamNote]:
        """Stores a position in the other region, and returns the notes that record this."""
        context = self._ports.gateway
        with context.index.snapshot() as snapshot:
            batch = Batch(
                context.settings.region,
                (),
                (),
                told=position,
                told_after=self._connection.heard,
                confirmed_hlc=CONFIRMED.read(snapshot, self.name),
                outdated_hlc=OUTDATED.read(snapshot, self.name),
            )
        await self._tasks.run_blocking(self._ports.other.send_changes, batch)
        deletions = [OUTDATED.deletion()] if batch.outdated_hlc else []
        return [CONFIRMED.update(position.hlc), *deletions]

    def _has_recovered(self, delivered: StreamPosition) -> bool:
        """Returns whether the stream has failed, and the changes that failed have made progress."""
        if self._link.has_failed_in_scan:
            is_over = self._connection.full_sync is None and not self._retries.backlog.version_count
        else:
            is_over = delivered.sequence_number >= self._failed_number
        if is_over:
            self._link.suspects.clear()
        return self._status.has_failed and not self._link.suspects

    # --- Sending

    async def _send_next(self) -> StepResult:
        """Queues the next changes of the log, of the full sync and of the retries."""
        assert self._connection.position is not None, "the replication stream has started"
        try:
            found = await self._tasks.run_blocking(self._next_changes, self._connection.position)
        except LogPositionLostError:
            await self._start_full_sync(
                "the changes that the region still needs have been removed from the log"
            )
            return StepResult(0.0, is_working=True)
        self._report_current_lag(found.before, found.applied)
        if found.has_records:
            await self._relay_removals(found.changes, found.before)
            await self._enqueue(found.changes, found.before)
            self._connection.position = found.position
            self._connection.has_moved |= found.needs_commit
            if found.needs_full_sync:
                await self._start_full_sync("a bucket was renamed")
        has_synced = await self._advance_full_sync(
            self._connection.queue.resume_mark(self._connection.position)
        )
        has_retried = await self._retries.step()
        self._update_state()
        has_work = found.has_records or has_synced
        is_idle = all(each.is_idle for each in self._connection.queues)
        if found.changes or has_synced or not found.has_records:
            await self._save_progress(is_urgent=not has_work and self._connection.queue.is_idle)
        # A new position reveals if the region is later restored to a state before the retry.
        self._connection.has_moved |= has_retried
        if has_work or has_retried:
            return StepResult(0.0, is_working=True)
        if is_idle:
            return no_work(_POLL_INTERVAL_S, _HANDSHAKE_INTERVAL_S - self._handshakes.age_s)
        if not all(each.is_idle for each in self._connection.queues):
            await self._link.wait(_POLL_INTERVAL_S)
        return StepResult(0.0, is_working=True)

    async def _advance_full_sync(self, delivered: StreamPosition) -> bool:
        """Returns whether a full sync is running and has made progress."""
        previous = self._connection.full_sync
        has_scanned = await self._connection.advance_full_sync(delivered.hlc)
        has_advanced = self._connection.full_sync != previous
        if has_advanced and self._link.has_failed_in_scan:
            self._link.suspects.clear()
        return has_scanned or has_advanced

    async def _relay_removals(self, changes: Sequence[Change], position: StreamPosition) -> None:
        """Sends the stored tombstones that bucket deletions in `changes` rely on."""
        ports, full_sync = self._ports, self._connection.full_sync
        regions = ports.gateway.settings.other_regions
        sends_all = full_sync is not None and not full_sync.knows_removals
        may_lack_tombstones = sends_all or len(regions) > 1
        if may_lack_tombstones and any(isinstance(change, BucketChange) for change in changes):
            pages = relayed_removals(
                ports.index, changes, ports.other.name, regions, sends_all=sends_all
            )
            while (page := await self._tasks.run_blocking(lambda: next(pages, None))) is not None:
                await self._enqueue(page, position, is_scan=sends_all)
                while self._connection.queue.is_full:
                    await self._link.wait(_POLL_INTERVAL_S)
                    self._link.check()

    def _update_state(self) -> None:
        if waiting := [each.ahead_ms for each in self._connection.queues if each.waits_for_clock]:
            if self._status.phase is not Phase.WAITING:
                self._status.enter(Phase.WAITING, _CLOCK_IS_BEHIND, max(waiting))
            return
        phase = Phase.FOLLOWING if self._connection.full_sync is None else Phase.FILLING
        self._status.enter(phase, "", self._handshakes.ahead_ms)

    def _next_changes(self, position: StreamPosition) -> ChangedRows:
        if self._connection.queue.is_full:
            return ChangedRows([], position, position, self._applied().sequence_number)
        return read_changes(self._ports.index, self._ports.log, position, _READ_SIZE_BYTES_MAX)

    # --- Replication lag

    def _report_current_lag(self, position: StreamPosition, applied: int) -> None:
        settled = self._connection.queue.resume_mark(position)
        count = applied - settled.sequence_number
        full_sync = self._connection.full_sync
        found = [settled.hlc] if count else []
        found += [full_sync.since_hlc] if full_sync is not None and full_sync.since_hlc else []
        self.report_lag(count, min(found, default=0))

    def report_lag(self, record_count: int, since_hlc: int) -> None:
        """See `WatchedStream.report_lag`."""
        self.lag_reported_at_s = self._clock.monotonic_s()
        pending, now_ms = self._retries.backlog, self._clock.wall_ms()
        record_count += pending.version_count
        behind_s = max(lag_s(now_ms, since_hlc), lag_s(now_ms, pending.oldest_hlc))
        self._ports.observer.is_behind_by(self._ports.other.name, record_count, behind_s)

    def needs_sending(self, snapshot: Snapshot, entry: LogEntry) -> bool:
        """See `WatchedStream.needs_sending`."""
        command = decode_command(entry.payload)
        return bool(changes_of(command, entry.hlc)) and should_replicate(snapshot, command)

    def oldest_pending_hlc(self, snapshot: Snapshot, position: StreamPosition | None) -> int:
        """See `WatchedStream.oldest_pending_hlc`. If the region has never been reached, all changes
        count as pending.
        """
        self._retries.measure(snapshot)  # `report_lag` adds the pending versions.
        if (full_sync := FULL_SYNC.read(snapshot, self.name)) is not None:
            return full_sync.since_hlc
        return self._created_hlc if position is None else 0

    async def _prepare(self, changes: Sequence[Change], *, is_scan: bool) -> Sequence[Change]:
        """Returns the changes to send. Every list of changes passes here, in order."""
        return await self._moves.prepare(await self._withholding.filter(changes), is_scan=is_scan)

    async def _enqueue(
        self, changes: Sequence[Change], position: StreamPosition, *, is_scan: bool = False
    ) -> None:
        """Queues the changes of the log records after `position`.

        Args:
            is_scan: Whether the changes are stored rows that must precede those records.
        """
        is_announced = False
        has_settings = not all(isinstance(each, VersionChange | RemovalChange) for each in changes)
        if has_settings:
            is_announced = await self._link.wait_for_lane()
        try:
            prepared = await self._prepare(changes, is_scan=is_scan)
        except (RegionRejectedError, RegionUnreachableError) as error:
            self._link.fail(error, changes, is_scan=False)
            self._failed_number = max(self._failed_number, position.sequence_number + 1)
            raise
        may_repeat = position.sequence_number < self._attempted_number
        await self._connection.queue.add(
            prepared, position, may_repeat=may_repeat, is_announced=is_announced
        )
