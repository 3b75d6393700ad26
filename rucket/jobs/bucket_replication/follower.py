"""Follows the log for a replication target and sends its changes in order, at least once.

The follower reads the applied records after its position and sends the changes that match a rule.
It advances the position once every change has been sent or recorded as rejected. Between batches,
it runs comparisons for changes that are missing from the log
(`rucket.jobs.bucket_replication.comparison`).

Each target has its own stream, so an unavailable target does not delay other targets. A stream
exists while any bucket has rules for the target. The first rule starts the stream, and the log is
retained from that point. If the log has been truncated past the position, all versions are compared
again.
"""

from __future__ import annotations

import logging
import math
from collections import deque
from typing import TYPE_CHECKING, Final

from rucket.jobs.bucket_replication.batches import Batch
from rucket.jobs.bucket_replication.comparison import scan_next
from rucket.jobs.runner import Job, every, until_idle
from rucket.jobs.stream_backlog import lag_s
from rucket.model.errors import LogPositionLostError, OperatingError, S3Error
from rucket.model.jobs.holds import Hold, HoldReason, Holds
from rucket.model.objects.imports import import_end_hlc
from rucket.model.records import StreamPosition
from rucket.ports.jobs import JobName
from rucket.service.bucket_replication.logged_changes import (
    ChangedRules,
    LoggedChange,
    PositionNote,
    logged_change,
)
from rucket.service.bucket_replication.notes import (
    COMPARISONS,
    DEFERRED,
    FAILURES,
    STREAM_PREFIX,
    PendingComparison,
    comparisons_of,
    deferred_keys_of,
    new_comparison,
    scope,
    stream_name,
)
from rucket.service.bucket_replication.rules import rules_of
from rucket.service.bucket_replication.targets import TargetUnavailableError
from rucket.service.commits import committed, new_commit_id
from rucket.service.geo.target_backlogs import (
    compare_returned_versions,
    take_over_backlogs,
)
from rucket.service.s3.buckets import iter_buckets
from rucket.state.commands import EndStream, StreamNote
from rucket.state.rows import applied_position, find_bucket
from rucket.state.rules.stream_rules import stream_position, stream_positions

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Sequence

    from rucket.jobs.bucket_replication.held_keys import HeldKeys
    from rucket.jobs.bucket_replication.sender import KeyName, Sender
    from rucket.model.records import BucketInfo
    from rucket.observe.metrics.replication_metrics import TargetMetrics
    from rucket.ports.index import Snapshot
    from rucket.ports.log import LogEntry, LogReader
    from rucket.ports.tasks import Tasks
    from rucket.service.context import ServiceContext

BATCH_CHANGES_MAX: Final = 64
"""Maximum number of changes to resend if the process crashes before recording its progress.
"""

_READ_SIZE_BYTES_MAX: Final = 256 * 1024
_SAVE_INTERVAL_S: Final = 10.0
_BUCKET_SCAN_INTERVAL_S: Final = 10.0
_NOTES_PER_COMMIT: Final = 500
_DEFERRED_KEYS_MAX: Final = 100_000
_LAG_SAMPLE_MAX: Final = 100
_POLL_INTERVAL_S: Final = 0.2
_UNKNOWN_TARGETS_INTERVAL_S: Final = 60 * 60.0
_RETRY_S_MIN: Final = 0.5
_RETRY_S_MAX: Final = 10.0
_LOG_PART: Final = "log"
_INITIAL_POSITION: Final = StreamPosition(0, 0)

_logger = logging.getLogger(__name__)


def replication_job(
    part: str,
    work: Callable[[], Awaitable[int]],
    observer: TargetMetrics,
    held: HeldKeys | None = None,
    *,
    is_local: bool = False,
) -> Job:
    """Returns a replication job that runs `work`, either `Follower.step` or `LargeObjects.step`.

    One job of each target receives `held`, and reports the holds of all jobs of that target.
    """
    holds = {} if held is None else held.holds

    async def replicate() -> int:
        try:
            return await work()
        except TargetUnavailableError:
            observer.is_unreachable()
            raise
        except S3Error as error:  # The error comes from a local bucket.
            raise OperatingError(str(error)) from error

    return Job(
        name=JobName.BUCKET_REPLICATION,
        part=part,
        step=until_idle(_POLL_INTERVAL_S, replicate, awaits_activity=is_local),
        leader_only=True,
        retry_s=_RETRY_S_MIN,
        retry_s_max=_RETRY_S_MAX,
        stand_by=holds.clear,
        holds=holds.values,
    )


class Follower:
    """Replicates logged changes to a single target.

    Args:
        log: A dedicated log reader.
        tasks: Runs the blocking log reads.

    Attributes:
        name, lag_reported_at_s: See `WatchedStream`.
    """

    def __init__(self, sender: Sender, log: LogReader, tasks: Tasks) -> None:
        self._sender = sender
        self._context = sender.context
        self.name = stream_name(sender.name)
        self.lag_reported_at_s = -math.inf
        self._log = log
        self._tasks = tasks
        self._committed: StreamPosition | None = None
        self._processed = _INITIAL_POSITION
        self._entries: deque[LogEntry] = deque()
        self._batch: Batch | None = None
        self._batch_end = _INITIAL_POSITION
        self._next_hlc = 0
        self._has_taken_over = True  # The previous leader may have sent unrecorded changes.
        self._replicated_buckets: set[int] = set()  # The buckets known to have rules.
        self._removed_rules: list[ChangedRules] = []
        self._rule_starts: dict[int, set[int]] = {}  # The start times of the known rules.
        self._written_hlcs: dict[int, int] = {}  # The last change that was read, by bucket ID.
        self._resumed_hlc = 0
        self._has_changes = False
        self._saved_at_s = 0.0
        self._buckets_scanned_at_s: float | None = None

    async def step(self) -> int:
        """Performs a bounded amount of work. Returns 0 if there is nothing to do.

        Raises:
            TargetUnavailableError: The target is unreachable. The next step resumes at the same
                point.
            OperatingError: The log or the index cannot be read, or a commit failed.
        """
        with self._context.index.snapshot() as snapshot:
            position = stream_position(snapshot, self.name)
            applied = StreamPosition(*applied_position(snapshot))
            pending_hlc = self.oldest_pending_hlc(snapshot, position)
        if position is None:
            self._committed = None
            return await self._start_stream(applied)
        if (
            position != self._committed
        ):  # This is the first step, or another node has been the leader.
            await take_over_backlogs(self._context)
            buckets = await self._scan_buckets()
            self._sender.lanes.deferred = self._load_deferred_keys()
            self._rule_starts = {each.bucket_id: self._starts_of(each) for each in buckets}
            self._written_hlcs, self._resumed_hlc = {}, position.hlc
            self._committed = self._processed = position
            self._entries.clear()
            self._batch, self._has_changes = None, False
            self._has_taken_over = True
            self._removed_rules.clear()
            if not buckets:
                await self._end_stream()
                return 1
        self._report_current_lag(applied, pending_hlc)
        count = 0
        if applied.sequence_number != self._processed.sequence_number:
            await self._follow(applied)
            count += _LOG_PART not in self._sender.held.holds
        elif self._has_changes and self._is_commit_due():
            await self._commit_progress(self._processed, [])
        notes = await scan_next(self._sender, self._processed.hlc)
        if notes:
            await self._commit_progress(None, notes)
            count += 1
        return count

    def _load_deferred_keys(self) -> set[KeyName]:
        with self._context.index.snapshot() as snapshot:
            notes = deferred_keys_of(snapshot, self._sender.name, b"", _DEFERRED_KEYS_MAX)
        return {(bucket_id, pending.after) for _, bucket_id, pending in notes}

    async def _start_stream(self, applied: StreamPosition) -> int:
        """Creates the replication stream if at least one bucket has a rule for the target."""
        now_s = self._context.clock.monotonic_s()
        if self._buckets_scanned_at_s is not None and (
            now_s - self._buckets_scanned_at_s < _BUCKET_SCAN_INTERVAL_S
            or applied == self._processed
        ):
            return 0
        self._processed = applied
        buckets = await self._scan_buckets()
        if not buckets:
            return 0
        await self._schedule_comparisons(buckets, applied, refreshes=False)
        return 1

    async def _follow(self, applied: StreamPosition) -> None:
        """Sends the next batch of changes and records the progress."""
        if self._batch is None:
            try:
                await self._next_batch(applied)
            except LogPositionLostError as error:
                _logger.warning(
                    "replication to %s fell behind and exceeded the log retention limit "
                    "(storage.wal.stream_backlog_bytes_max): %s. All versions will be scanned "
                    "again",
                    self._target,
                    error,
                )
                await self._schedule_comparisons(
                    await self._scan_buckets(), applied, refreshes=True
                )
                return
        if self._removed_rules:
            for changed in self._removed_rules:
                await self._remove_progress(changed)
            if not await self._scan_buckets():
                await self._end_stream()
                return
            self._removed_rules.clear()
        assert self._batch is not None, "a batch has been prepared"
        if self._sender.held.report(_LOG_PART, self._hold_on(self._batch)):
            return
        await self._batch.send()
        end, notes = self._batch_end, list(self._batch.notes.values())
        if self._batch.is_relevant or (self._has_changes and self._is_commit_due()):
            await self._commit_progress(end, notes)
            self._has_taken_over = False
        self._processed, self._batch = end, None

    def _hold_on(self, batch: Batch) -> Hold | None:
        """Returns why a batch from before the start can be neither sent nor deferred."""
        held, hlc = self._sender.held, batch.first_hlc
        if hlc is None or not held.guard.predates_start(hlc):
            return None
        return None if held.may_defer(len(self._sender.lanes.deferred)) else held.guard.hold()

    def _is_commit_due(self) -> bool:
        """Returns whether the periodic commit of the position is due. That commit allows the log to
        be truncated even if no changes are sent.
        """
        return self._context.clock.monotonic_s() - self._saved_at_s > _SAVE_INTERVAL_S

    async def _next_batch(self, applied: StreamPosition) -> None:
        """Collects the next changes, and the buckets whose rules have been removed."""
        if not self._entries:
            done = self._processed.sequence_number
            if applied.sequence_number < done:  # The log has lost its tail and reuses the numbers.
                raise LogPositionLostError(done, applied.sequence_number + 1)
            self._entries.extend(
                await self._tasks.run_blocking(
                    self._log.read, done, applied.sequence_number, _READ_SIZE_BYTES_MAX
                )
            )
        self._next_hlc = self._entries[0].hlc
        changes: list[LoggedChange] = []
        entries, self._entries = self._entries, deque()  # After an error, the log is read again.
        passed = []
        while entries and len(changes) < BATCH_CHANGES_MAX:
            entry = entries.popleft()
            passed.append(entry)
            self._batch_end = StreamPosition(entry.sequence_number, entry.hlc)
            found = logged_change(entry)
            self._has_changes = self._has_changes or not isinstance(found, PositionNote)
            if isinstance(found, LoggedChange):
                self._written_hlcs[found.bucket_id] = found.hlc
                if found.bucket_id in self._replicated_buckets:
                    changes.append(found)
            elif isinstance(found, ChangedRules):
                await self._update_rules(found, entry.hlc)
        buckets = self._replicated_buckets
        if notes := compare_returned_versions(self._context, self._sender.name, passed, buckets):
            await self._commit_progress(None, notes)
        self._entries = entries
        self._batch = Batch(self._sender, changes, may_be_delivered=self._has_taken_over)

    async def _update_rules(self, changed: ChangedRules, hlc: int) -> None:
        """Updates the set of buckets that have rules."""
        with self._context.index.snapshot() as snapshot:
            bucket = find_bucket(snapshot, changed.bucket)
        if changed.bucket_id is not None and (
            bucket is None or bucket.bucket_id != changed.bucket_id
        ):
            self._written_hlcs.pop(changed.bucket_id, None)
            self._rule_starts.pop(changed.bucket_id, None)
        if bucket is not None and rules_of(bucket) is not None:
            await self._compare_passed_versions(bucket)
            if import_end_hlc(bucket) == hlc:
                # An import logs versions in any order, whereas a comparison sends the oldest first.
                pending = PendingComparison(bucket.name, until_hlc=hlc, refreshes=True)
                note = new_comparison(bucket.bucket_id, pending, new_commit_id(self._context))
                await self._commit_progress(None, [note])
            self._replicated_buckets.add(bucket.bucket_id)
            if changed.bucket_id in (None, bucket.bucket_id):
                return
        if changed.bucket_id in self._replicated_buckets:
            self._removed_rules.append(changed)

    async def _compare_passed_versions(self, bucket: BucketInfo) -> None:
        """Schedules a comparison if a new rule covers versions that precede the rule in the log.

        A rule applies from the time of its request. The rule is logged later, especially if it
        comes from another region.
        """
        bucket_id, starts = bucket.bucket_id, self._starts_of(bucket)
        written_hlc = self._written_hlcs.get(bucket_id, self._resumed_hlc)
        since_hlc = min(starts - self._rule_starts.get(bucket_id, set()), default=written_hlc)
        if since_hlc < written_hlc:
            pending = PendingComparison(
                bucket.name, until_hlc=written_hlc, since_hlc=since_hlc, sent_until_hlc=since_hlc
            )
            note = new_comparison(bucket_id, pending, new_commit_id(self._context))
            await self._commit_progress(None, [note])
        self._rule_starts[bucket_id] = starts

    def _starts_of(self, bucket: BucketInfo) -> set[int]:
        rules = rules_of(bucket)
        spans = [] if rules is None else rules.spans_for(self._sender.name)
        return {span.since_hlc for span in spans}

    async def _schedule_comparisons(
        self, buckets: Sequence[BucketInfo], applied: StreamPosition, *, refreshes: bool
    ) -> None:
        """Skips to the current log position and schedules comparisons for all earlier versions."""
        since_hlc = self._processed.hlc
        self._rule_starts = {each.bucket_id: self._starts_of(each) for each in buckets}
        notes = [
            new_comparison(
                bucket.bucket_id,
                PendingComparison(
                    bucket.name,
                    until_hlc=applied.hlc,
                    refreshes=refreshes,
                    since_hlc=since_hlc,
                    sent_until_hlc=(
                        since_hlc if refreshes and import_end_hlc(bucket) <= since_hlc else 0
                    ),
                ),
                new_commit_id(self._context),
            )
            for bucket in buckets
        ]
        if notes:
            await self._commit_progress(None, notes)
        await self._commit_progress(applied, [])
        self._processed = applied
        self._entries.clear()
        self._batch = None

    async def _scan_buckets(self) -> list[BucketInfo]:
        """Returns the buckets that have rules for the target."""
        self._buckets_scanned_at_s = self._context.clock.monotonic_s()
        found = [
            bucket
            for bucket in await buckets_with_rules(self._context)
            if (rules := rules_of(bucket)) is not None and self._sender.name in rules.targets
        ]
        self._replicated_buckets = {bucket.bucket_id for bucket in found}
        return found

    async def _remove_progress(self, changed: ChangedRules) -> None:
        """Removes a bucket's replication progress records, unless the bucket has rules again."""
        bucket_id = changed.bucket_id
        assert bucket_id is not None, "the bucket had replication rules"
        for kind in (FAILURES, COMPARISONS, DEFERRED):
            while True:
                with self._context.index.snapshot() as snapshot:
                    bucket = find_bucket(snapshot, changed.bucket)
                    names = kind[scope(bucket_id)].names(
                        snapshot, _NOTES_PER_COMMIT, b"", self.name
                    )
                is_same = bucket is not None and bucket.bucket_id == changed.bucket_id
                if not names or (is_same and bucket is not None and rules_of(bucket) is not None):
                    break
                await self._commit_progress(None, [kind[name].deletion() for name in names])

    async def _end_stream(self) -> None:
        """Ends the stream, so that the log is no longer retained for this target.

        The next step checks again for rules, which may have been added in the meantime.
        """
        command = EndStream(new_commit_id(self._context), self.name)
        committed(await self._context.commits.commit(command))
        self._committed = self._buckets_scanned_at_s = self._batch = None
        self._removed_rules.clear()
        self._sender.held.holds.clear()
        self.report_lag(0, 0)

    async def _commit_progress(
        self, position: StreamPosition | None, notes: Sequence[StreamNote]
    ) -> None:
        """Commits progress records in batches. The log position is committed with the last
        batch.
        """
        slices = [
            notes[start : start + _NOTES_PER_COMMIT]
            for start in range(0, len(notes), _NOTES_PER_COMMIT)
        ]
        for number, batch in enumerate(slices or [[]], 1):
            is_last = number == max(1, len(slices))
            await self._sender.commit_progress(position if is_last else None, batch)
        if position is not None:
            self._committed = position
            self._has_changes = False
            self._saved_at_s = self._context.clock.monotonic_s()

    # --- Replication lag

    def _report_current_lag(self, applied: StreamPosition, pending_hlc: int) -> None:
        """Reports the lag, including the batch that is still in flight."""
        found = [pending_hlc] if pending_hlc else []
        if self._batch is not None:
            found.append(self._next_hlc)
        count = max(0, applied.sequence_number - self._processed.sequence_number)
        self.report_lag(count, min(found, default=0))

    def report_lag(self, record_count: int, since_hlc: int) -> None:
        """See `WatchedStream.report_lag`."""
        clock = self._context.clock
        self.lag_reported_at_s = clock.monotonic_s()
        self._sender.observer.is_behind(record_count, lag_s(clock.wall_ms(), since_hlc))

    def needs_sending(self, snapshot: Snapshot, entry: LogEntry) -> bool:
        """See `WatchedStream.needs_sending`."""
        change = logged_change(entry)
        return isinstance(change, LoggedChange) and (
            self._sender.find_source(snapshot, change) is not None
        )

    def oldest_pending_hlc(self, snapshot: Snapshot, position: StreamPosition | None) -> int:
        """See `WatchedStream.oldest_pending_hlc`. Covers deferred keys and pending comparisons."""
        if position is None:
            return 0
        deferred = deferred_keys_of(snapshot, self._sender.name, b"", _LAG_SAMPLE_MAX)
        comparisons = comparisons_of(snapshot, self._sender.name)
        notes = [*deferred, *(each for each in comparisons if not each[2].is_of_failures)]
        return min((pending.since_hlc or pending.until_hlc for _, _, pending in notes), default=0)

    @property
    def _target(self) -> str:
        return self._sender.name or "this server"


async def buckets_with_rules(context: ServiceContext) -> list[BucketInfo]:
    """Returns the buckets that have replication rules for any target."""
    return [each async for each in iter_buckets(context) if rules_of(each) is not None]


def unknown_targets_job(context: ServiceContext) -> Job:
    """Returns a job that warns about targets that appear in rules but not in the settings.

    The job also ends the streams of such targets, so that the log is not retained for them.
    """
    holds = Holds()

    async def warn() -> int:
        nonlocal holds
        unknown, holds = await end_unknown_streams(context), Holds()
        for bucket, target in unknown:
            detail = f"target {target} of bucket {bucket} is not in replication.targets"
            holds.add(Hold(HoldReason.TARGET_BEHIND, detail, bucket))
            _logger.warning(
                "bucket %s has replication rules for target %s, which is not in "
                "replication.targets. Replication of the bucket's objects remains pending",
                bucket,
                target,
            )
        return len(unknown)

    return Job(
        name=JobName.REPLICATION_TARGETS,
        step=every(_UNKNOWN_TARGETS_INTERVAL_S, warn),
        leader_only=True,
        retry_s=_UNKNOWN_TARGETS_INTERVAL_S,
        leader_poll_s=_UNKNOWN_TARGETS_INTERVAL_S,
        holds=lambda: holds,
    )


async def end_unknown_streams(context: ServiceContext) -> list[tuple[str, str]]:
    """Ends the streams of targets that have been removed from the settings.

    If such a target is configured again, all versions are compared.

    Returns:
        A (bucket name, target name) pair for each target that a bucket's rules use but the settings
        do not define.
    """
    known = {"", *context.settings.replication_targets}
    with context.index.snapshot() as snapshot:
        streams = stream_positions(snapshot)
    for stream in streams:
        if stream.startswith(STREAM_PREFIX) and stream.removeprefix(STREAM_PREFIX) not in known:
            command = EndStream(new_commit_id(context), stream)
            committed(await context.commits.commit(command))
    return [
        (bucket.name, target)
        for bucket in await buckets_with_rules(context)
        if (rules := rules_of(bucket)) is not None
        for target in sorted(rules.targets - known)
    ]
