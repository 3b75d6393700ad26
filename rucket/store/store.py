"""The metadata store, which consists of a log and an index derived from that log.

Every command is appended to the log, synced, applied and committed to the index, and then
acknowledged. A write is therefore durable before it is visible, and visible before it is
acknowledged.

The store does not know whether the log is a local WAL or is replicated by Raft. It also does not
know whether the log defers its syncs (`rucket.store.sync_strategy`). A change that would be unsafe
if its log entries were later lost must first wait for `Log.sync`.
"""

from __future__ import annotations

import logging
import math
from typing import TYPE_CHECKING, Protocol

from rucket.model.errors import (
    CommitUnknownError,
    CorruptionError,
    DeviceError,
    MajorityLostError,
    OperatingError,
    OverloadedError,
    PinnedIndexError,
    StorageFullError,
    UnknownFormatError,
)
from rucket.state.apply import apply_entries
from rucket.state.commands import MalformedCommandError, decode_command, encode_command
from rucket.state.outcomes import Outcome, RecentOutcomes
from rucket.state.rows import applied_position
from rucket.state.space_use import consumes_space
from rucket.store.index_flushing import REPLAY_S_MAX
from rucket.store.read_lease import ReadLease
from rucket.store.wal.reader import LogExtent

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Sequence

    from rucket.model.records import Record
    from rucket.ports.clock import Clock
    from rucket.ports.index import Index, Transaction
    from rucket.ports.log import Log, LogEntry
    from rucket.ports.tasks import Promise, Tasks
    from rucket.store.index.prefetching import RowPrefetcher
    from rucket.store.rebuilding import CheckpointSource
    from rucket.store.reserve import Reserve

    CommitCallback = Callable[[Outcome | OperatingError], None]

_REPLAY_ENTRIES_PER_TRANSACTION = 2000
_SPACE_POLL_INTERVAL_S = 0.5

_NO_SPACE = "no space left for the index. Free up or add disk space"

UNAPPLIED_COUNT_MAX = 100_000
"""The most log entries that wait in memory until the index accepts writes again."""

_logger = logging.getLogger(__name__)


class CommandRefusedError(OperatingError):
    """The payload is not a command that this node understands. Nothing was changed."""


class LogRetention(Protocol):
    """A log consumer that reports which records it still needs, so that they are retained."""

    def first_needed(self) -> int | None:
        """Returns the first record that is still needed, or None if no record is needed.

        This call blocks.
        """
        ...


class Store:
    """The metadata store of a node. Call `recover` and then `run`, which serves until cancelled.

    Args:
        log_consumers: The log retains every record that any of these consumers needs.
        row_source: Used to rebuild the index if a log with deferred syncs has lost records that the
            index has already applied.
        reserve: Space reserved for deletes on the disk that holds the log and the index.
        before_commit: Called with each transaction before it is committed.
    """

    def __init__(
        self,
        log: Log,
        index: Index,
        tasks: Tasks,
        clock: Clock,
        log_consumers: Sequence[LogRetention] = (),
        row_source: CheckpointSource | None = None,
        reserve: Reserve | None = None,
        before_commit: Callable[[Transaction], None] | None = None,
        lease: ReadLease | None = None,
        prefetcher: RowPrefetcher | None = None,
    ) -> None:
        self._log = log
        self._index = index
        self._tasks = tasks
        self._clock = clock
        self._log_consumers = tuple(log_consumers)
        self._row_source = row_source
        self._reserve = reserve
        self._before_commit = before_commit
        self._prefetcher = prefetcher
        # Refused for lack of space, and waiting for the reserve to be released.
        self._refused: list[bytes] = []
        self._lease = lease or ReadLease()
        self._waiting: dict[bytes, list[CommitCallback]] = {}
        self._recent: RecentOutcomes | None = None
        self._running = False
        self._refusing = False
        self._unapplied: list[LogEntry] = []
        self._unapplied_ids: set[bytes] = set()
        self._apply_failure = ""
        self._total_apply_s = self._flushed_apply_s = 0.0
        self._is_syncing_index = False
        self._pause: Promise[None] | None = None
        self.applied_sequence_number = 0

    def recover(self, acknowledged: int = 0) -> int:
        """Replays the log into the index. This call blocks.

        By default, records are durable before they are applied. So if the index or `acknowledged`
        is ahead of the log, the log must have lost records. Recovery then stops, because continuing
        would make the loss permanent. A log with deferred syncs is allowed to lose its newest
        records, and in that case the index is rebuilt.

        Args:
            acknowledged: The sequence number of a record that is known to have been durable, for
                example because a checkpoint includes it, or 0.

        Returns:
            The number of entries replayed.

        Raises:
            CorruptionError: Log entries or index rows are corrupt.
            UnknownFormatError: The data was written by a newer version of Rucket.
        """
        with self._index.snapshot() as snapshot:
            applied, hlc = applied_position(snapshot)
        last = self._log.last_sequence_number()
        if last >= acknowledged and self._row_source is not None:
            self._row_source.remove_after(last)
            if applied > last:
                applied = self._rebuild_index(self._row_source, applied)
        self._check_no_lost_records(applied, acknowledged)
        with self._index.snapshot() as snapshot:
            self._recent = RecentOutcomes(snapshot)
        self._log.observe(hlc)
        self.applied_sequence_number = applied
        batch: list[LogEntry] = []
        for entries in self._log.replay(applied):
            # The last log segment may be empty, and an older index has only older timestamps.
            self._log.observe(entries[-1].hlc)
            batch.extend(entries)
            if len(batch) >= _REPLAY_ENTRIES_PER_TRANSACTION:
                self._apply_with_reserve(batch)
                batch = []
        if batch:
            self._apply_with_reserve(batch)
        if self.applied_sequence_number != self._log.last_sequence_number():
            raise CorruptionError(
                "the write-ahead log",
                f"the records after sequence number {self.applied_sequence_number} cannot be read",
            )
        return self.applied_sequence_number - applied

    def _rebuild_index(self, source: CheckpointSource, applied: int) -> int:
        """Reloads the index from a checkpoint and returns the new applied position."""
        extent = LogExtent(self._log.first_sequence_number(), self._log.last_sequence_number())
        _logger.error(
            "LOST: records %d to %d were acknowledged but not yet synced when the power failed "
            "(see storage.sync.metadata). The index is being rebuilt without them",
            extent.last_sequence_number + 1,
            applied,
        )
        with self._index.transaction() as transaction:
            source.load_into(transaction, extent)
            position, _ = applied_position(transaction)
        # New records reuse the lost sequence numbers. If another power cut restored the old index,
        # that index would no longer be ahead of the log, so nothing would notice that it is wrong.
        self._index.sync()
        return position

    def _check_no_lost_records(self, applied: int, acknowledged: int) -> None:
        first, last = self._log.first_sequence_number(), self._log.last_sequence_number()
        known = max(applied, acknowledged)
        if known > last:
            log_state = f"ends with record {last}" if last >= first else "contains no records"
            index_state = f"the index has applied record {applied}"
            repair = (
                "run `rucket repair accept-index` to start a new log after the last record of "
                "the index"
            )
            if applied < known:
                index_state = f"record {acknowledged} was acknowledged, and {index_state}"
                repair = "restore a backup, or see `rucket rebuild-index --help`"
            raise CorruptionError(
                "the write-ahead log",
                f"acknowledged records are lost. The log {log_state}, but {index_state}. Nothing "
                "was changed. If segments were moved, put them back into wal/ and restart. "
                f"Otherwise, {repair}",
            )
        if applied + 1 < first:
            raise CorruptionError(
                "the index",
                f"the last applied record is {applied}, but the log starts at record {first}. Run "
                "`rucket rebuild-index` to rebuild the index from a checkpoint and the log",
            )

    async def run(self) -> None:
        """Executes commands until cancelled.

        If the index has no space for entries that are already in the log, the waiting requests fail
        with `CommitUnknownError` and new commands are refused. The entries are applied once space
        is available.

        Raises:
            OperatingError: The node cannot continue and must restart and recover.
        """
        assert self._recent is not None, "recover() must be called first"
        self._running = True
        try:
            await self._log.run(self._apply_when_cached, self._refuse)
        finally:
            self._running = False

    def is_ready(self) -> bool:
        """Returns whether the store currently appears able to accept commands."""
        return self._running and not self._refusing and not self._unapplied

    async def read_barrier(self) -> None:
        """Waits until the index contains every write that was acknowledged before the call.

        Raises:
            StorageFullError: There is not enough space to apply some writes to the index. Clients
                may already have seen those writes on other nodes.
        """
        await self._log.read_barrier()
        if self._unapplied:
            raise StorageFullError(self._apply_failure)

    async def commit(self, command: Record) -> Record:
        """See `Commits.commit`."""
        promise = self._tasks.promise()

        def done(outcome: Outcome | OperatingError) -> None:
            if isinstance(outcome, OperatingError):
                promise.set_exception(outcome)
            else:
                promise.set_result(outcome)

        self.submit(encode_command(command), done)
        outcome: Record = await promise
        return outcome

    def submit(
        self, payload: bytes, done: CommitCallback, first_sent_at: int | None = None
    ) -> None:
        """Submits an encoded command. A command with a known commit ID is not executed again.

        `done` is called exactly once, with the command's result or with the reason for the refusal.

        Args:
            first_sent_at: None for a first attempt. For a retry, a lower bound on the applied
                position at the time of the first attempt. If the stored results after that position
                have expired, the command may already have run, and the result is
                CommitUnknownError.
        """
        assert self._recent is not None
        try:
            command = decode_command(payload)
        except (MalformedCommandError, UnknownFormatError) as error:
            done(CommandRefusedError(f"the submitted payload is not a valid command: {error}"))
            return
        commit_id = command.commit_id
        if commit_id in self._unapplied_ids:
            done(_unapplied_error())
            return
        outcome = self._recent.get(commit_id)
        if outcome is not None:
            done(outcome)
            return
        waiting = self._waiting.get(commit_id)
        if waiting is not None:
            waiting.append(done)
            return
        if first_sent_at is not None and first_sent_at + 1 < self._recent.oldest_retained:
            done(
                CommitUnknownError(
                    "the result of the retried command is unknown, because the original attempt "
                    f"is too old. The command was first sent at log position {first_sent_at}, and "
                    f"results are kept only from position {self._recent.oldest_retained} onward"
                )
            )
            return
        if self._unapplied:
            done(StorageFullError(self._apply_failure))
            return
        if (
            self._reserve is not None
            and not self._reserve.has_free_space
            and consumes_space(command)
        ):
            done(
                StorageFullError(
                    "the disk is almost full, and the remaining space is reserved for "
                    "deletions. Free up or add disk space"
                )
            )
            return
        self._waiting[commit_id] = [done]
        try:
            self._log.submit(payload)
        except (OverloadedError, MajorityLostError) as error:
            del self._waiting[commit_id]
            done(error)

    @property
    def replay_s(self) -> float:
        """The estimated time to replay the log if the power failed now.

        This is the time spent applying records since the last flush, or 0 if the last flush failed
        for lack of space.
        """
        return max(0.0, self._total_apply_s - self._flushed_apply_s)

    def _apply(self, entries: Sequence[LogEntry]) -> None:
        self._tasks.note_activity()
        assert self._recent is not None
        started_s = self._clock.monotonic_s()
        with self._index.transaction() as transaction:
            outcomes = apply_entries(entries, transaction, self._recent)
            if self._before_commit is not None:
                self._before_commit(transaction)
        self._total_apply_s += self._clock.monotonic_s() - started_s
        self.applied_sequence_number = entries[-1].sequence_number
        self._refusing = False
        for commit_id, outcome in outcomes:
            for done in self._waiting.pop(commit_id, ()):
                done(outcome)

    def _apply_when_cached(self, entries: Sequence[LogEntry]) -> Awaitable[None] | None:
        prefetcher = self._prefetcher
        if prefetcher is None or self._unapplied or not prefetcher.should_prefetch(len(entries)):
            return self._apply_when_space_is_free(entries)
        return self._prefetch_and_apply(prefetcher, entries)

    async def _prefetch_and_apply(
        self, prefetcher: RowPrefetcher, entries: Sequence[LogEntry]
    ) -> None:
        await prefetcher.prefetch(entries)
        if (pause := self._apply_when_space_is_free(entries)) is not None:
            await pause

    def _apply_when_space_is_free(self, entries: Sequence[LogEntry]) -> Promise[None] | None:
        if len(self._unapplied) >= UNAPPLIED_COUNT_MAX:
            # Only a cluster node gets here. It stops, because its memory and its log would grow.
            raise StorageFullError(self._apply_failure)
        if self._unapplied:
            self._postpone(entries)
            return None
        try:
            self._apply_with_reserve(entries)
        except StorageFullError as error:
            _logger.error("cannot apply new log records to the index: %s", error)  # noqa: TRY400
            self._apply_failure = str(error) if isinstance(error, PinnedIndexError) else _NO_SPACE
            self._postpone(entries)
            self._tasks.spawn_essential(self._apply_later(), "apply-later")
        if not self._is_syncing_index or self.replay_s < REPLAY_S_MAX:
            return None
        # Pause until the sync ends. Otherwise, a power failure would leave too much to replay.
        self._pause = self._tasks.promise()
        return self._pause

    def _apply_with_reserve(self, entries: Sequence[LogEntry]) -> None:
        try:
            self._apply(entries)
        except PinnedIndexError:
            raise
        except StorageFullError:
            if self._reserve is None or not self._reserve.release():
                raise
            self._reload_outcomes()
            self._apply(entries)

    def _reload_outcomes(self) -> None:
        """Reloads the recent command results from the index after a failed transaction."""
        with self._index.snapshot() as snapshot:
            self._recent = RecentOutcomes(snapshot)

    def _postpone(self, entries: Sequence[LogEntry]) -> None:
        self._lease.set_withheld(is_withheld=True)
        self._unapplied.extend(entries)
        for entry in entries:
            commit_id = decode_command(entry.payload).commit_id
            self._unapplied_ids.add(commit_id)
            for done in self._waiting.pop(commit_id, ()):
                done(_unapplied_error())

    async def _apply_later(self) -> None:
        pause_s = _SPACE_POLL_INTERVAL_S
        while self._unapplied:
            await self._tasks.sleep(pause_s)
            pause_s = _SPACE_POLL_INTERVAL_S
            batch = self._unapplied[:_REPLAY_ENTRIES_PER_TRANSACTION]
            try:
                self._reload_outcomes()
                self._apply(batch)
            except StorageFullError:
                continue
            except DeviceError as error:
                _logger.error("cannot apply new log records to the index: %s", error)  # noqa: TRY400
            else:
                pause_s = 0  # A node must catch up faster than its cluster writes.
                del self._unapplied[: len(batch)]
                self._unapplied_ids.difference_update(
                    decode_command(entry.payload).commit_id for entry in batch
                )
        self._lease.set_withheld(is_withheld=False)
        _logger.warning("the index has caught up with the log")

    def _refuse(self, payloads: Sequence[bytes], error: OperatingError) -> None:
        if self._reserve is None or not isinstance(error, StorageFullError):
            self._refuse_all(payloads, error)
            return
        is_being_released = bool(self._refused)
        self._refused.extend(payloads)
        if not is_being_released:
            self._tasks.spawn_essential(self._use_reserve(self._reserve, error), "use-reserve")

    async def _use_reserve(self, reserve: Reserve, error: StorageFullError) -> None:
        """Releases the reserve and resubmits any deletes that failed for lack of log space."""
        is_released = await self._tasks.run_blocking(reserve.release)
        refused, self._refused = self._refused, []
        if not is_released:
            self._refuse_all(refused, error)
            return
        for payload in refused:
            self._resubmit_deletion(payload, error)

    def _refuse_all(self, payloads: Sequence[bytes], error: OperatingError) -> None:
        was_refusing, self._refusing = self._refusing, isinstance(error, StorageFullError)
        if not (was_refusing and self._refusing):
            _logger.error("the log is rejecting commands: %s", error)
        for payload in payloads:
            self._respond_refused(payload, error)

    def _resubmit_deletion(self, payload: bytes, error: OperatingError) -> None:
        if not consumes_space(decode_command(payload)):
            try:
                return self._log.submit(payload)
            except (OverloadedError, MajorityLostError) as refusal:
                error = refusal
        return self._respond_refused(payload, error)

    def _respond_refused(self, payload: bytes, error: OperatingError) -> None:
        for done in self._waiting.pop(decode_command(payload).commit_id, ()):
            done(error)

    async def sync(self) -> None:
        """See `Commits.sync`."""
        await self._log.sync()

    def request_sync(self, done: Callable[[OperatingError | None], None]) -> None:
        """Syncs the log in the background, and then calls `done` with None or with the error."""
        self._tasks.spawn(notify_when_done(self.sync(), done), "sync")

    def request_barrier(self, done: Callable[[OperatingError | None], None]) -> None:
        """Runs a read barrier, then calls `done` with None or with the error."""
        self._tasks.spawn(notify_when_done(self.read_barrier(), done), "read-barrier")

    async def flush(self) -> None:
        """Makes the index durable and truncates the log prefix that is no longer needed.

        Runs concurrently with `run`. The log is synced first, so that a power failure cannot leave
        index rows whose log entries are lost.
        """
        self._is_syncing_index = True
        try:
            await self._log.sync()
            try:
                await self._tasks.run_blocking(self.flush_index)
            except StorageFullError:
                run_blocking = self._tasks.run_blocking
                if self._reserve is None or not await run_blocking(self._reserve.release):
                    raise
                await run_blocking(self.flush_index)
        except StorageFullError:
            # Writers must not wait for a flush until space is available.
            self._flushed_apply_s = math.inf
            raise
        finally:
            self._is_syncing_index = False
            if self._pause is not None:
                self._pause.set_result(None)

    def flush_index(self) -> None:
        """The blocking part of `flush`."""
        durable, flushed_apply_s = self.applied_sequence_number, self._total_apply_s
        self._index.sync()
        self._flushed_apply_s = flushed_apply_s
        needed = [consumer.first_needed() for consumer in self._log_consumers]
        bounds = [first for first in needed if first is not None]
        self._log.discard_before(min([durable + 1, *bounds]))


async def notify_when_done(
    awaited: Awaitable[None], done: Callable[[OperatingError | None], None]
) -> None:
    """Awaits an operation, and then calls `done` with None or with the error."""
    try:
        await awaited
    except OperatingError as error:
        done(error)
    else:
        done(None)


def _unapplied_error() -> CommitUnknownError:
    return CommitUnknownError(
        "the command was written to the log, but cannot be applied to the index because the disk "
        "is full"
    )
