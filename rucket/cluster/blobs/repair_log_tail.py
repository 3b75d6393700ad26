"""Reads the log for replica repair, to find the blobs that new commands reference.

The log shows exactly what a node has missed, as far back as the log goes. The saved log cursor
stops before the first command whose blob is still missing, so repair resumes at that command after
a restart.
"""

from __future__ import annotations

import itertools
import logging
from collections import deque
from typing import TYPE_CHECKING, Final

from rucket.cluster.blobs.missing_blobs import WantedBlob
from rucket.model.errors import CorruptionError, LogPositionLostError
from rucket.model.hlc import physical_ms_of
from rucket.model.names import BlobId
from rucket.state.commands import (
    MergeVersion,
    MoveContent,
    MoveExtent,
    PutObject,
    PutPart,
    decode_command,
)
from rucket.state.rows import applied_number

if TYPE_CHECKING:
    from collections.abc import Callable, Generator, Iterable, Iterator, Sequence

    from rucket.cluster.blobs.repair_ports import RepairPorts
    from rucket.model.records import Extent
    from rucket.ports.log import LogEntry

CURSOR_NAME: Final = "copies"
IN_FLIGHT_GRACE_MS: Final = 10_000
"""How long repair waits before fetching a new blob.

The delay is needed because a blob's data may arrive after the command that references it.
"""

PENDING_MAX: Final = 100_000
"""The maximum number of unchecked blobs to track. They take up to 30 MB of memory."""

_SAVE_INTERVAL_S: Final = 1.0
_READ_SIZE_BYTES: Final = 1024 * 1024
_READS_PER_PASS_MAX: Final = 16
_RECORD_COST_BYTES: Final = 256
"""The cost of reading a log record. Its size does not count, because the log is read in order."""

_logger = logging.getLogger(__name__)


class LogTail:
    """Follows the log, and keeps the log cursor of repair. Blocks, and is not thread-safe.

    Args:
        on_reference: Receives each newly referenced blob.
        on_gap: Called if commands were skipped because the log no longer has them.
        on_lag: Receives the number of applied commands that are still unread.

    Attributes:
        pending: The referenced blobs that the caller has not checked yet, in log order.
        earlier_writes_due_s: When the blobs from before this process started should have arrived.
    """

    def __init__(
        self,
        ports: RepairPorts,
        on_reference: Callable[[BlobId], None],
        on_gap: Callable[[], None],
        on_lag: Callable[[int], None],
    ) -> None:
        self._ports = ports
        self._on_reference = on_reference
        self._on_gap = on_gap
        self._on_lag = on_lag
        self._position: int | None = None
        self._saved_position = -1
        self._saved_s = float("-inf")
        self.pending: deque[WantedBlob] = deque()
        self.earlier_writes_due_s = self.due_s()

    def due_s(self, age_ms: int = 0) -> float:
        """Returns the time by which a blob of the given age should have arrived. Thread-safe."""
        return self._ports.clock.monotonic_s() + (IN_FLIGHT_GRACE_MS - max(0, age_ms)) / 1000

    def awaits_earlier_writes(self) -> bool:
        """Returns whether a blob that was written before this process started is unchecked."""
        return bool(self.pending) and self.pending[0].due_s < self.earlier_writes_due_s

    def follow(self) -> Generator[int, None, tuple[bool, int]]:
        """Reads a bounded part of the log.

        Returns:
            Whether all applied commands have been read, and a cost that is above 0 only if the next
                pass can read more commands at once.
        """
        for _ in range(_READS_PER_PASS_MAX):
            position = self._position
            is_at_end = self._read_log()
            assert self._position is not None, "reading the log loads the position"
            if is_at_end or self._position == position:
                return is_at_end, 0
            yield _RECORD_COST_BYTES * (self._position - (position or self._position))
        return False, _RECORD_COST_BYTES

    def _read_log(self) -> bool:
        """Reads the next commands from the log, and queues the blobs that they reference.

        Returns whether all applied commands have been read.
        """
        with self._ports.index.snapshot() as snapshot:
            applied = applied_number(snapshot)
        if self._position is None:
            self._position = self._first_position(applied)
            self.save_cursor(())  # The cursor retains the log from now on.
        try:
            for entry in self._next_entries(self._position, applied):
                # HLC timestamps stay ahead of a wall clock that was set back.
                age_ms = self._ports.clock.wall_ms() - physical_ms_of(entry.hlc)
                for wanted in _referenced_by(entry, self.due_s(age_ms)):
                    self._on_reference(wanted.blob_id)
                    self.pending.append(wanted)
                self._position = entry.sequence_number
        except LogPositionLostError as error:
            _logger.warning("%s. Replica repair will run a full scan of all blobs instead", error)
            self._position = applied
            self._on_gap()
        self._on_lag(applied - self._position)
        return applied == self._position

    def _next_entries(self, position: int, applied: int) -> Sequence[LogEntry]:
        if applied < position:  # The log was truncated to before the cursor.
            raise LogPositionLostError(position, applied + 1)
        if applied == position or len(self.pending) >= PENDING_MAX:
            return ()
        return self._ports.log.read(position, applied, _READ_SIZE_BYTES)

    def _first_position(self, applied: int) -> int:
        try:
            position = self._ports.cursors.load(CURSOR_NAME)
        except CorruptionError as error:
            _logger.warning("%s. Replica repair will run a full scan of all blobs instead", error)
            position = None
        return applied if position is None else position

    def save_cursor(self, missing: Iterable[WantedBlob]) -> None:
        """Saves the cursor at the position before the first unfinished command."""
        assert self._position is not None, "the log position must be loaded first"
        now_s = self._ports.clock.monotonic_s()
        if now_s - self._saved_s < _SAVE_INTERVAL_S:
            return
        numbers = [each.sequence_number for each in missing if each.sequence_number]
        numbers += [each.sequence_number for each in itertools.islice(self.pending, 1)]
        position = min([self._position, *(number - 1 for number in numbers)])
        if position != self._saved_position:
            self._ports.cursors.save(CURSOR_NAME, position)
            self._saved_position, self._saved_s = position, now_s


def _referenced_by(entry: LogEntry, due_s: float) -> Iterator[WantedBlob]:
    """Yields the new blobs that a command references, skipping any that it reuses."""
    command = decode_command(entry.payload) if entry.payload else None  # Outlines omit payloads.
    extents: Sequence[Extent] = ()
    match command:
        case (
            PutObject(shares_blobs=False)
            | PutPart(shares_blobs=False)
            | MoveContent()
            | MergeVersion(upload_id=b"")
        ):
            extents = command.content.extents
        case MoveExtent(shares_blobs=False):
            extents = (command.moved,)
        case _:
            pass
    for extent in extents:
        blob_id = BlobId(extent.blob_id)
        yield WantedBlob(blob_id, entry.sequence_number, due_s, extent.size_bytes)
