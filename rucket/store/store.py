"""The store: a log, and an index that is a function of it.

Order, for every command: into the log, synced, applied, the index committed, answered. Nothing can
be read before it is durable, and nothing is answered before it can be read. The log may be one
node's WAL or, later, Raft: the store doesn't know. Nor does it know whether the log was told
to sync later (`rucket.store.sync_strategy`); data that must not outlive its log entries waits for
`Log.sync`.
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
    StorageFullError,
    UnknownFormatError,
)
from rucket.state.apply import apply_entries
from rucket.state.commands import MalformedCommandError, decode_command, encode_command
from rucket.state.outcomes import Outcome, RecentOutcomes
from rucket.state.rows import applied_position
from rucket.store.index_flushing import REPLAY_S_MAX
from rucket.store.read_lease import ReadLease
from rucket.store.reserve import stores
from rucket.store.wal.reader import LogExtent

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Sequence

    from rucket.model.records import Record
    from rucket.ports.clock import Clock
    from rucket.ports.index import Index, Transaction
    from rucket.ports.log import Log, LogEntry
    from rucket.ports.tasks import Promise, Tasks
    from rucket.store.rebuilding import CheckpointSource
    from rucket.store.reserve import Reserve

    Done = Callable[[Outcome | OperatingError], None]

_REPLAY_ENTRIES_PER_TRANSACTION = 2000
_ROOM_POLL_INTERVAL_S = 0.5

_logger = logging.getLogger(__name__)


class CommandRefusedError(OperatingError):
    """The payload isn't a command that this node understands; nothing happened."""


class NeedsLog(Protocol):
    """A reader that still needs a part of the log."""

    def first_needed(self) -> int | None:
        """The sequence number of the first record that is still needed; None for none. Blocks."""
        ...


class Store:
    """One node's metadata. Call `recover`, then `run`, which serves until it is cancelled.

    Args:
        log_users: the log keeps all records that one of these needs.
        row_source: for a log that need not be durable when it is applied, and may have lost records
            that the index shows.
        reserve: room for removals on the disk of log and index.
        before_commit: sees changed rows before they are committed.
    """

    def __init__(
        self,
        log: Log,
        index: Index,
        tasks: Tasks,
        clock: Clock,
        log_users: Sequence[NeedsLog] = (),
        row_source: CheckpointSource | None = None,
        reserve: Reserve | None = None,
        before_commit: Callable[[Transaction], None] | None = None,
        lease: ReadLease | None = None,
    ) -> None:
        self._log = log
        self._index = index
        self._tasks = tasks
        self._clock = clock
        self._log_users = tuple(log_users)
        self._row_source = row_source
        self._reserve = reserve
        self._before_commit = before_commit
        self._refused: list[bytes] = []  # for want of room, while the reserve is being released
        self._lease = lease or ReadLease()
        self._waiting: dict[bytes, list[Done]] = {}
        self._recent: RecentOutcomes | None = None
        self._running = False
        self._refusing = False
        self._unapplied: list[LogEntry] = []
        self._unapplied_ids: set[bytes] = set()
        self._applying_s = self._durable_s = 0.0
        self._is_syncing_index = False
        self._pause: Promise[None] | None = None
        self.applied_sequence_number = 0

    def recover(self, acknowledged: int = 0) -> int:
        """Brings the index up to the end of the log. Blocks.

        Unless the log was told to sync later, nothing is applied before it is durable, so that an
        index, or anything else, that shows more than the log holds tells that the log has lost
        records. That is refused: to go on would lose them for good. A log that syncs later may have
        lost records that it never promised to keep: then the index is built again.

        Args:
            acknowledged: a record that is known to have been durable in the log, from any other
                source; 0 if there is none.

        Returns:
            How many entries were replayed.

        Raises:
            CorruptionError: entries of the log, or rows, aren't what was written.
            UnknownFormatError: a newer Rucket wrote them.
        """
        with self._index.snapshot() as snapshot:
            applied, hlc = applied_position(snapshot)
        last = self._log.last_sequence_number()
        if last >= acknowledged and self._row_source is not None:
            self._row_source.forget_after(last)
            if applied > last:
                applied = self._build_again(self._row_source, applied)
        self._refuse_lost_records(applied, acknowledged)
        with self._index.snapshot() as snapshot:
            self._recent = RecentOutcomes(snapshot)
        self._log.observe(hlc)
        self.applied_sequence_number = applied
        batch: list[LogEntry] = []
        for entries in self._log.replay(applied):
            # The log's own last segment may be empty, and an older index knows older stamps only.
            self._log.observe(entries[-1].hlc)
            batch.extend(entries)
            if len(batch) >= _REPLAY_ENTRIES_PER_TRANSACTION:
                self._apply_with_reserve(batch)
                batch = []
        if batch:
            self._apply_with_reserve(batch)
        if self.applied_sequence_number != self._log.last_sequence_number():
            raise CorruptionError(
                "the log", f"it can be read up to record {self.applied_sequence_number} only"
            )
        return self.applied_sequence_number - applied

    def _build_again(self, source: CheckpointSource, applied: int) -> int:
        """Fills the index from another source; returns up to where it shows the log then."""
        extent = LogExtent(self._log.first_sequence_number(), self._log.last_sequence_number())
        _logger.error(
            "LOST: records %d to %d were acknowledged, but not yet synced (storage.sync.metadata) "
            "when the power went; the index is built again without them",
            extent.last_sequence_number + 1,
            applied,
        )
        with self._index.transaction() as transaction:
            source.fill(transaction, extent)
            position, _ = applied_position(transaction)
        # New records reuse the lost sequence numbers. If another power cut restored the old index,
        # that index would no longer be ahead of the log, so nothing would notice that it is wrong.
        self._index.sync()
        return position

    def _refuse_lost_records(self, applied: int, acknowledged: int) -> None:
        first, last = self._log.first_sequence_number(), self._log.last_sequence_number()
        known = max(applied, acknowledged)
        if known > last:
            holds = f"ends with record {last}" if last >= first else "holds no record"
            shows = f"the index shows record {applied}"
            repair = "rucket repair accept-index begins a new log behind what the index shows"
            if applied < known:
                shows = f"record {acknowledged} was acknowledged, and {shows}"
                repair = "restore a backup, or see rucket rebuild-index --help"
            raise CorruptionError(
                "the log",
                f"it {holds}, but {shows}: acknowledged records are lost. Nothing was changed. If "
                f"segments were moved, put them back into wal/ and start again; otherwise {repair}",
            )
        if applied + 1 < first:
            raise CorruptionError(
                "the index",
                f"it shows record {applied}, but the log begins with record {first}: "
                "rucket rebuild-index builds it again from a checkpoint and the log",
            )

    async def run(self) -> None:
        """Carries out commands until it is cancelled.

        Where the index has no room for entries that are in the log already, their waiting requests
        are told that the outcome isn't known yet, further commands are refused, and the entries are
        applied when there is room again.

        Raises:
            OperatingError: the node can't go on; it has to be started, and recover, again.
        """
        assert self._recent is not None, "recover comes first"
        self._running = True
        try:
            await self._log.run(self._apply_when_there_is_room, self._refuse)
        finally:
            self._running = False

    def is_ready(self) -> bool:
        """Whether commands are taken, as far as is known."""
        return self._running and not self._refusing and not self._unapplied

    async def read_barrier(self) -> None:
        """Returns when the index shows everything that was acknowledged before the call.

        Raises:
            StorageFullError: it has no room for some of that, which other nodes may have shown.
        """
        await self._log.read_barrier()
        if self._unapplied:
            raise StorageFullError("no room left for the index: free or add space")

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

    def submit(self, payload: bytes, done: Done, first_sent_at: int | None = None) -> None:
        """Takes an encoded command. `done` is called once, with its outcome or the reason why it
        wasn't taken. A command whose commit id is known already isn't carried out again.

        Args:
            first_sent_at: None for a command that was never sent before. Otherwise how far the log
                had been applied, at least, when it was sent first: if outcomes since then have been
                forgotten, it may be one of those, and is answered with CommitUnknownError.
        """
        assert self._recent is not None
        try:
            command = decode_command(payload)
        except (MalformedCommandError, UnknownFormatError) as error:
            done(CommandRefusedError(f"not a command: {error}"))
            return
        commit_id = command.commit_id
        if commit_id in self._unapplied_ids:
            done(_not_applied_yet())
            return
        outcome = self._recent.get(commit_id)
        if outcome is not None:
            done(outcome)
            return
        waiting = self._waiting.get(commit_id)
        if waiting is not None:
            waiting.append(done)
            return
        if first_sent_at is not None and first_sent_at + 1 < self._recent.first_kept:
            done(
                CommitUnknownError(
                    f"it was sent when the log held {first_sent_at} records; what became of those "
                    f"before record {self._recent.first_kept} is no longer known"
                )
            )
            return
        if self._unapplied:
            done(StorageFullError("no room left for the index: free or add space"))
            return
        if self._reserve is not None and not self._reserve.has_room and stores(command):
            done(StorageFullError("the remaining room is reserved for removals: free or add space"))
            return
        self._waiting[commit_id] = [done]
        try:
            self._log.submit(payload)
        except (OverloadedError, MajorityLostError) as error:
            del self._waiting[commit_id]
            done(error)

    @property
    def replay_s(self) -> float:
        """How long it took to apply the records that a power cut could take from the index now, and
        a start would apply again; 0 if there was no room to make the index durable.
        """
        return max(0.0, self._applying_s - self._durable_s)

    def _apply(self, entries: Sequence[LogEntry]) -> None:
        assert self._recent is not None
        started_s = self._clock.monotonic_s()
        with self._index.transaction() as transaction:
            outcomes = apply_entries(entries, transaction, self._recent)
            if self._before_commit is not None:
                self._before_commit(transaction)
        self._applying_s += self._clock.monotonic_s() - started_s
        self.applied_sequence_number = entries[-1].sequence_number
        self._refusing = False
        for commit_id, outcome in outcomes:
            for done in self._waiting.pop(commit_id, ()):
                done(outcome)

    def _apply_when_there_is_room(self, entries: Sequence[LogEntry]) -> Promise[None] | None:
        if self._unapplied:
            self._postpone(entries)
            return None
        try:
            self._apply_with_reserve(entries)
        except StorageFullError as error:
            _logger.error("the index can't take new commands of the log: %s", error)  # noqa: TRY400
            self._postpone(entries)
            self._tasks.spawn_essential(self._apply_later(), "apply-later")
        if not self._is_syncing_index or self.replay_s < REPLAY_S_MAX:
            return None
        # Until the sync has ended: a power cut before that would leave too much to apply again.
        self._pause = self._tasks.promise()
        return self._pause

    def _apply_with_reserve(self, entries: Sequence[LogEntry]) -> None:
        try:
            self._apply(entries)
        except StorageFullError:
            if self._reserve is None or not self._reserve.release():
                raise
            self._forget_unapplied_outcomes()
            self._apply(entries)

    def _forget_unapplied_outcomes(self) -> None:
        """Outcomes of a failed transaction aren't in the index."""
        with self._index.snapshot() as snapshot:
            self._recent = RecentOutcomes(snapshot)

    def _postpone(self, entries: Sequence[LogEntry]) -> None:
        self._lease.withhold(is_so=True)
        self._unapplied.extend(entries)
        for entry in entries:
            commit_id = decode_command(entry.payload).commit_id
            self._unapplied_ids.add(commit_id)
            for done in self._waiting.pop(commit_id, ()):
                done(_not_applied_yet())

    async def _apply_later(self) -> None:
        while self._unapplied:
            await self._tasks.sleep(_ROOM_POLL_INTERVAL_S)
            batch = self._unapplied[:_REPLAY_ENTRIES_PER_TRANSACTION]
            try:
                self._forget_unapplied_outcomes()
                self._apply(batch)
            except StorageFullError:
                continue
            except DeviceError as error:
                _logger.error("the index can't take new commands of the log: %s", error)  # noqa: TRY400
            else:
                del self._unapplied[: len(batch)]
                self._unapplied_ids.difference_update(
                    decode_command(entry.payload).commit_id for entry in batch
                )
        self._lease.withhold(is_so=False)
        _logger.warning("the index has caught up with the log")

    def _refuse(self, payloads: Sequence[bytes], error: OperatingError) -> None:
        if self._reserve is None or not isinstance(error, StorageFullError):
            self._answer_all_refused(payloads, error)
            return
        is_being_released = bool(self._refused)
        self._refused.extend(payloads)
        if not is_being_released:
            self._tasks.spawn_essential(self._use_reserve(self._reserve, error), "use-reserve")

    async def _use_reserve(self, reserve: Reserve, error: StorageFullError) -> None:
        """Gives the room of the reserve to removals that the log had none for."""
        is_released = await self._tasks.run_blocking(reserve.release)
        refused, self._refused = self._refused, []
        if not is_released:
            self._answer_all_refused(refused, error)
            return
        for payload in refused:
            self._submit_removal_again(payload, error)

    def _answer_all_refused(self, payloads: Sequence[bytes], error: OperatingError) -> None:
        _logger.error("the log refuses commands: %s", error)
        self._refusing = isinstance(error, StorageFullError)
        for payload in payloads:
            self._answer_refused(payload, error)

    def _submit_removal_again(self, payload: bytes, error: OperatingError) -> None:
        if not stores(decode_command(payload)):
            try:
                return self._log.submit(payload)
            except (OverloadedError, MajorityLostError) as refusal:
                error = refusal
        return self._answer_refused(payload, error)

    def _answer_refused(self, payload: bytes, error: OperatingError) -> None:
        for done in self._waiting.pop(decode_command(payload).commit_id, ()):
            done(error)

    async def sync(self) -> None:
        """See `Commits.sync`."""
        await self._log.sync()

    def request_sync(self, done: Callable[[OperatingError | None], None]) -> None:
        """Calls `done` once, when everything that the index shows now survives a power cut, or
        with why that can't be said.
        """
        self._tasks.spawn(_tell(self.sync(), done), "sync")

    def request_barrier(self, done: Callable[[OperatingError | None], None]) -> None:
        """Calls `done` once, when the index shows everything that was acknowledged before the call,
        or with why that can't be said.
        """
        self._tasks.spawn(_tell(self.read_barrier(), done), "read-barrier")

    async def flush(self) -> None:
        """Makes the index durable, and removes the part of the log that neither it nor another
        reader needs, beside `run`. The log comes first: rows must not outlive the entries they came
        from.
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
            self._durable_s = math.inf  # until there is room again: no writer shall wait for it
            raise
        finally:
            self._is_syncing_index = False
            if self._pause is not None:
                self._pause.set_result(None)

    def flush_index(self) -> None:
        """The part of `flush` that blocks."""
        durable, durable_s = self.applied_sequence_number, self._applying_s
        self._index.sync()
        self._durable_s = durable_s
        needed = [user.first_needed() for user in self._log_users]
        bounds = [first for first in needed if first is not None]
        self._log.discard_before(min([durable + 1, *bounds]))


async def _tell(awaited: Awaitable[None], done: Callable[[OperatingError | None], None]) -> None:
    try:
        await awaited
    except OperatingError as error:
        done(error)
    else:
        done(None)


def _not_applied_yet() -> CommitUnknownError:
    return CommitUnknownError("the command is in the log, but the index has no room for it")
