"""Following the log, with a position that outlasts the process and moves with the leader.

::

    noted position ──> log, up to what the index shows ──> `next` ──> worked on ──> `done`
          ^                                                                          │
          └────────── a command, once a second, or after `RECORDS_UNNOTED_MAX` <─────┘

The position is a stream in the index (`rucket.state.rules.stream_rules`): every node of a cluster
knows it, and a new leader goes on from there. Each record is worked on at least once, and in the
order of the log: records since the last note are worked on again after a crash or an election. The
log is kept from the position on, up to a bound (`rucket.store.log_cursors`).
"""

from __future__ import annotations

import logging
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, Protocol

from rucket.model.errors import CorruptionError, LogPositionLostError, OperatingError
from rucket.model.names import ID_SIZE_BYTES
from rucket.model.records import StreamPosition
from rucket.service.commits import committed
from rucket.state.commands import EndStream, NoteStream, decode_command
from rucket.state.outcomes import IDLE_COUNT_MIN, first_kept, idle_between
from rucket.state.rows import applied_position
from rucket.state.rules.stream_rules import is_about_streams, stream_position

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.ports.clock import Clock
    from rucket.ports.commits import Commits
    from rucket.ports.index import IndexReader
    from rucket.ports.log import LogEntry, LogOfNode
    from rucket.ports.random import Random
    from rucket.ports.tasks import Tasks

RECORDS_UNNOTED_MAX: Final = 1000

NOTED_FROM_VERSION: Final = 3
"""The cluster version from which on no release looks for a position in a file."""

_READ_SIZE_BYTES_MAX: Final = 256 * 1024
_NOTE_INTERVAL_S: Final = 1.0

_logger = logging.getLogger(__name__)


class CursorFile(Protocol):
    """Positions that earlier releases kept in a file of the node (`rucket.store.log_cursors`). All
    calls block.
    """

    def load(self, name: str) -> int | None:
        """The last record that the consumer is done with; None where there is no file.

        Raises:
            CorruptionError: the file is damaged.
        """
        ...

    def save(self, name: str, position: int) -> None:
        """Moves the position. Durable on return.

        Raises:
            StorageFullError, DeviceError: it can't be written; the file stays as it was.
        """
        ...

    def remove(self, name: str) -> None:
        """Removes the file; harmless where there is none. Durable on return."""
        ...


@dataclass(frozen=True, slots=True)
class FollowerPorts:
    """The ports of a follower. `index` and `log` are for this use alone: they are read in threads
    of `tasks`.
    """

    index: IndexReader
    log: LogOfNode
    commits: Commits
    tasks: Tasks
    clock: Clock
    random: Random


@dataclass(frozen=True, slots=True, eq=False)
class Records:
    """Some records of the log.

    Attributes:
        entries: the records that changed something, in order.
        count: how many the log has there.
        end: the position behind them.
        is_news: whether there is anything else than positions of streams: a follower that noted its
            position for each such note would never come to an end.
    """

    entries: Sequence[LogEntry]
    count: int
    end: StreamPosition
    is_news: bool


class LogFollower:
    """Follows the log, on one node at a time.

    Args:
        name: of the stream that keeps the position.

    Attributes:
        behind_count: how many records were still to be read at the last look.
    """

    def __init__(self, name: str, ports: FollowerPorts) -> None:
        self.behind_count = 0
        self._name = name
        self._ports = ports
        self._noted: StreamPosition | None = None
        self._done = StreamPosition(0, 0)
        self._records: Records | None = None
        self._unnoted_count = 0
        self._noted_at_s = 0.0
        self._is_current = False
        self._file: CursorFile | None = None

    async def next(self) -> Records | None:
        """The next records; None where there are none yet. The same ones again until they are
        `done`, unless another node has led meanwhile. A new follower begins with the records from
        now on.

        Raises:
            LogPositionLostError: the next records are gone. Raised once: the next call goes on
                with the first record that there is.
            CorruptionError: the log or the index can't be read.
            OperatingError: the position can't be noted now.
        """
        run_blocking = self._ports.tasks.run_blocking
        if not self._is_current:
            await self._commit(None)
            self._is_current = True
        noted, applied = await run_blocking(self._look)
        if noted is None or noted != self._noted:  # another node has led, or this one begins
            self._noted, self._records, self._unnoted_count = noted, None, 0
            self._done = noted or applied
        if noted is None:
            await self._note(self._done)
            _logger.info("%s: the log is followed from here on", self._name)
        self.behind_count = max(0, applied.sequence_number - self._done.sequence_number)
        if self._records is None and applied.sequence_number != self._done.sequence_number:
            try:
                self._records = await run_blocking(self._read, self._done, applied)
            except LogPositionLostError as error:
                await self._note(StreamPosition(error.first_sequence_number - 1, 0))
                raise
        if self._records is None:
            await self._note_in_time()
        return self._records

    def stand_by(self) -> None:
        """Another node leads. Before this one goes on, its index has to show the noted position."""
        self._is_current = False

    async def done(self) -> None:
        """Moves the position behind the records of `next`.

        Raises:
            OperatingError: the position can't be noted now. The follower goes on all the same.
        """
        assert self._records is not None, "there was something to do"
        records, self._records = self._records, None
        self._done = records.end
        if records.is_news or self._unnoted_count:
            self._unnoted_count += records.count
        await self._note_in_time()

    async def take_along(self, cursors: CursorFile, *, keeps_file: bool = False) -> None:
        """Goes on where a file of this node says, if there is one: an earlier release kept the
        position there. To be called on every node of a cluster, as only the first one may have it.

        Args:
            keeps_file: whether that release may be used again. Then the position stays in the file
                as well, and the file counts: that release may have moved it since.

        Raises:
            OperatingError: the file can't be read, or the position not be noted.
        """
        run_blocking = self._ports.tasks.run_blocking
        self._file = cursors if keeps_file else None
        try:
            position = await run_blocking(cursors.load, self._name)
        except CorruptionError as error:
            _logger.error("%s: %s goes on with the oldest record of the log", error, self._name)  # noqa: TRY400
            position = 0
        if position is None:
            return
        noted, applied = await run_blocking(self._look)
        was_moved = keeps_file and position <= applied.sequence_number
        if noted is None or noted.sequence_number > position or was_moved:
            await self._note(StreamPosition(position, 0))
        if not keeps_file:
            await run_blocking(cursors.remove, self._name)

    def _look(self) -> tuple[StreamPosition | None, StreamPosition]:
        """The noted position, and up to where there are records."""
        with self._ports.index.snapshot() as snapshot:
            return (
                stream_position(snapshot, self._name),
                StreamPosition(*applied_position(snapshot)),
            )

    def _read(self, done: StreamPosition, applied: StreamPosition) -> Records:
        after, last = done.sequence_number, applied.sequence_number
        if last < after:  # the log has lost its end, and goes on from there
            raise LogPositionLostError(after, last + 1)
        first_known = first_kept(last, IDLE_COUNT_MIN)
        if after + 1 < first_known:
            raise LogPositionLostError(after, first_known)
        entries = self._ports.log.read(after, last, _READ_SIZE_BYTES_MAX)
        end = StreamPosition(entries[-1].sequence_number, entries[-1].hlc)
        with self._ports.index.snapshot() as snapshot:
            idle = idle_between(snapshot, after + 1, end.sequence_number)
        return Records(
            [entry for entry in entries if entry.sequence_number not in idle],
            len(entries),
            end,
            any(not is_about_streams(decode_command(entry.payload)) for entry in entries),
        )

    async def _note_in_time(self) -> None:
        """Notes the position, unless it was noted just now or nothing has happened since."""
        is_time = self._ports.clock.monotonic_s() - self._noted_at_s >= _NOTE_INTERVAL_S
        if self._unnoted_count >= RECORDS_UNNOTED_MAX or (self._unnoted_count and is_time):
            await self._note(self._done, only_advances=True)

    async def _note(self, position: StreamPosition, *, only_advances: bool = False) -> None:
        await self._commit(position, only_advances=only_advances)
        self._noted = self._done = position
        self._unnoted_count = 0
        self._noted_at_s = self._ports.clock.monotonic_s()
        if self._file is not None:
            save, number = self._file.save, position.sequence_number
            with suppress(OperatingError):  # the earlier release would begin a little before
                await self._ports.tasks.run_blocking(save, self._name, number)

    async def _commit(
        self, position: StreamPosition | None, *, only_advances: bool = False
    ) -> None:
        """Notes a position, or nothing. The index then shows all that was noted before."""
        commit_id = self._ports.random.token_bytes(ID_SIZE_BYTES)
        command = NoteStream(commit_id, self._name, position, only_advances=only_advances)
        committed(await self._ports.commits.commit(command))


async def end_stream(name: str, index: IndexReader, commits: Commits, random: Random) -> None:
    """Has the log no longer be kept for a follower that is no more.

    Raises:
        OperatingError: that can't be noted now.
    """
    with index.snapshot() as snapshot:
        position = stream_position(snapshot, name)
    if position is not None:
        command = EndStream(random.token_bytes(ID_SIZE_BYTES), name)
        committed(await commits.commit(command))
