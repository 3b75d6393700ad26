"""Follows the log from a position that survives restarts and leader changes.

A consumer calls `next` to get applied records, processes them, and calls `done`. The position is
committed once per second, or after `UNCOMMITTED_RECORDS_MAX` records.

The position is stored as a stream in the index (`rucket.state.rules.stream_rules`), so every node
knows it and a new leader resumes from there. Records are processed in log order and at least once.
After a crash or an election, the records since the last committed position are processed again. The
log is retained from the position onwards, up to a size limit (`rucket.store.log_cursors`).
"""

from __future__ import annotations

import logging
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from rucket.model.errors import LogPositionLostError
from rucket.model.names import ID_SIZE_BYTES
from rucket.model.records import StreamPosition
from rucket.service.commits import committed
from rucket.state.commands import EndStream, NoteStream, decode_command
from rucket.state.delivery.notification_streams import LAST_LOSS_MS
from rucket.state.outcomes import NOOP_COUNT_MIN, noops_between, oldest_retained
from rucket.state.rows import applied_position
from rucket.state.rules.stream_rules import is_stream_command, stream_position

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket.ports.clock import Clock
    from rucket.ports.commits import Commits
    from rucket.ports.index import IndexReader
    from rucket.ports.log import LogEntry, LogReader
    from rucket.ports.random import Random
    from rucket.ports.tasks import Tasks
    from rucket.state.commands import StreamNote

UNCOMMITTED_RECORDS_MAX: Final = 1000


_READ_SIZE_BYTES_MAX: Final = 256 * 1024
_COMMIT_INTERVAL_S: Final = 1.0

_logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class FollowerPorts:
    """The dependencies of a follower.

    `index` and `log` must be dedicated readers, because they are used in the threads of `tasks`.
    """

    index: IndexReader
    log: LogReader
    commits: Commits
    tasks: Tasks
    clock: Clock
    random: Random


@dataclass(frozen=True, slots=True, eq=False)
class RecordBatch:
    """A batch of log records.

    Attributes:
        entries: The records that had an effect, in order.
        count: The total number of records in the batch.
        end: The position after the batch.
        has_changes: Whether the batch contains anything besides stream positions. A position commit
            is itself a log record, so it must not trigger another position commit.
    """

    entries: Sequence[LogEntry]
    count: int
    end: StreamPosition
    has_changes: bool


class LogFollower:
    """Follows the log. Only a single node runs a given follower at a time.

    Args:
        name: The name of the stream that stores the position.
        loss_notes: Called when the follower has to skip records that are no longer in the log.
            Returns the `StreamNote` entries to commit along with the new position. It may block.

    Attributes:
        backlog_count: The number of unread records at the last check.
        stored_loss_ms: The time of the last loss that was stored when this node took over, or 0.
    """

    def __init__(
        self,
        name: str,
        ports: FollowerPorts,
        loss_notes: Callable[[], tuple[StreamNote, ...]] = tuple,
    ) -> None:
        self._loss_notes = loss_notes
        self.backlog_count = self.stored_loss_ms = 0
        self.clock = ports.clock
        self._name = name
        self._ports = ports
        self._committed: StreamPosition | None = None
        self._processed = StreamPosition(0, 0)
        self._records: RecordBatch | None = None
        self._uncommitted_count = 0
        self._committed_at_s = 0.0
        self._is_current = False

    async def next(self) -> RecordBatch | None:
        """Returns the next batch of records, or None if there are no new records.

        The same batch is returned until `done` is called, unless another node has been the leader
        in the meantime. A new follower starts at the current end of the log.

        Raises:
            LogPositionLostError: The next records have been truncated. This is raised once, and the
                next call continues with the oldest available record.
            CorruptionError: The log or the index cannot be read.
            OperatingError: The position cannot be committed.
        """
        run_blocking = self._ports.tasks.run_blocking
        if not self._is_current:
            await self._commit(None)
            self._is_current = True
        stored, applied = await run_blocking(self._poll)
        if stored is None or stored != self._committed:  # First call, or the leader has changed.
            self._committed, self._records, self._uncommitted_count = stored, None, 0
            self._processed = stored or applied
        if stored is None:
            await self._save_position(self._processed)
            _logger.info("%s: starting from the current end of the write-ahead log", self._name)
        self.backlog_count = max(0, applied.sequence_number - self._processed.sequence_number)
        if self._records is None and applied.sequence_number != self._processed.sequence_number:
            try:
                self._records = await run_blocking(self._read, self._processed, applied)
            except LogPositionLostError as error:
                skipped = StreamPosition(error.first_sequence_number - 1, 0)
                await self._save_position(skipped, await run_blocking(self._loss_notes))
                raise
        if self._records is None:
            await self._save_if_due()
        return self._records

    async def peek(self, after: int) -> RecordBatch | None:
        """Returns the batch after a record without advancing, or None if there is no such batch."""
        run_blocking = self._ports.tasks.run_blocking
        _, applied = await run_blocking(self._poll)
        if applied.sequence_number > after:
            with suppress(LogPositionLostError):  # `next` reports the loss.
                return await run_blocking(self._read, StreamPosition(after, 0), applied)
        return None

    def stand_by(self) -> None:
        """Marks the cached position as stale because another node is the leader. The position is
        read again before this follower resumes.
        """
        self._is_current = False

    def discard_batch(self) -> None:
        """Discards the current batch, so that `next` reads it from the log again."""
        self._records = None

    async def done(self) -> None:
        """Advances the position past the batch that `next` returned.

        Raises:
            OperatingError: The position cannot be committed. The follower still advances.
        """
        assert self._records is not None, "records have been read"
        records, self._records = self._records, None
        self._processed = records.end
        if records.has_changes or self._uncommitted_count:
            self._uncommitted_count += records.count
        await self._save_if_due()

    def _poll(self) -> tuple[StreamPosition | None, StreamPosition]:
        """Returns the committed stream position and the index's applied position."""
        with self._ports.index.snapshot() as snapshot:
            stored = stream_position(snapshot, self._name)
            if stored != self._committed:
                self.stored_loss_ms = LAST_LOSS_MS.read(snapshot, self._name)
            return stored, StreamPosition(*applied_position(snapshot))

    def _read(self, done: StreamPosition, applied: StreamPosition) -> RecordBatch:
        after, last = done.sequence_number, applied.sequence_number
        if last < after:  # The log has lost its tail and reuses the numbers.
            raise LogPositionLostError(after, last + 1)
        first_known = oldest_retained(last, NOOP_COUNT_MIN)
        if after + 1 < first_known:
            raise LogPositionLostError(after, first_known)
        entries = self._ports.log.read(after, last, _READ_SIZE_BYTES_MAX)
        end = StreamPosition(entries[-1].sequence_number, entries[-1].hlc)
        with self._ports.index.snapshot() as snapshot:
            idle = noops_between(snapshot, after + 1, end.sequence_number)
        return RecordBatch(
            [entry for entry in entries if entry.sequence_number not in idle],
            len(entries),
            end,
            any(not is_stream_command(decode_command(entry.payload)) for entry in entries),
        )

    async def _save_if_due(self) -> None:
        """Commits the position, unless it was committed recently or has not changed."""
        is_due = self._ports.clock.monotonic_s() - self._committed_at_s >= _COMMIT_INTERVAL_S
        if self._uncommitted_count >= UNCOMMITTED_RECORDS_MAX or (
            self._uncommitted_count and is_due
        ):
            await self._save_position(self._processed, only_advances=True)

    async def _save_position(
        self,
        position: StreamPosition,
        notes: tuple[StreamNote, ...] = (),
        *,
        only_advances: bool = False,
    ) -> None:
        await self._commit(position, notes, only_advances=only_advances)
        self._committed = self._processed = position
        self._uncommitted_count = 0
        self._committed_at_s = self._ports.clock.monotonic_s()

    async def _commit(
        self,
        position: StreamPosition | None,
        notes: tuple[StreamNote, ...] = (),
        *,
        only_advances: bool = False,
    ) -> None:
        """Commits a position, or an empty command if `position` is None.

        In both cases, the local index then includes all positions that were committed earlier.
        """
        commit_id = self._ports.random.token_bytes(ID_SIZE_BYTES)
        command = NoteStream(commit_id, self._name, position, notes, only_advances=only_advances)
        committed(await self._ports.commits.commit(command))


async def end_stream(name: str, index: IndexReader, commits: Commits, random: Random) -> None:
    """Ends the stream of a follower that no longer exists, so that the log can be truncated.

    Raises:
        OperatingError: The command cannot be committed.
    """
    with index.snapshot() as snapshot:
        position = stream_position(snapshot, name)
    if position is not None:
        command = EndStream(random.token_bytes(ID_SIZE_BYTES), name)
        committed(await commits.commit(command))
