"""Cursor files for WAL consumers. The WAL retains the records that a consumer has not yet read.

Each consumer has its own file. The positions of streams, which all nodes of a cluster must know,
are stored in the index instead (`rucket.state.rules.stream_rules`).

::

    {"format_version": 1, "check": CRC32C of the JSON of "cursor",
     "cursor": {"position": sequence number of the last processed record}}
"""

from __future__ import annotations

import contextlib
import logging
import posixpath
from types import MappingProxyType
from typing import TYPE_CHECKING, Final, Protocol

from rucket.model import layout
from rucket.model.errors import CorruptionError, UnknownFormatError
from rucket.ports.index import IndexReader
from rucket.state.rules.stream_rules import REMOTE_LOG_PREFIX, stream_positions
from rucket.store.small_documents import DocumentFormat, list_directory_or_empty

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from rucket.ports.disk import Disk
    from rucket.store.space_budget import SpaceBudget
    from rucket.store.wal.wal import Wal

LOG_CURSOR_FORMAT_VERSION = 1
LOG_CURSOR: Final = DocumentFormat[int](
    LOG_CURSOR_FORMAT_VERSION,
    "cursor",
    lambda position: {"position": position},
    lambda content: int(content["position"]),
)
_SUFFIX = ".json"

_logger = logging.getLogger(__name__)


class LogCursors:
    """The cursor files in `directory`. All calls block."""

    def __init__(self, disk: Disk, directory: str) -> None:
        self._disk = disk
        self._directory = directory

    def names(self) -> list[str]:
        """Returns the names of the consumers that have a cursor."""
        found = list_directory_or_empty(self._disk, self._directory, layout.LOG_CURSORS)
        return [name.removesuffix(_SUFFIX) for name in found]

    def load(self, name: str) -> int | None:
        """Returns the last record that a consumer has processed, or None if it has no cursor.

        Raises:
            CorruptionError, UnknownFormatError: The file is corrupt or has an unknown format.
            DeviceError: The file cannot be read.
        """
        try:
            return LOG_CURSOR.read(self._disk, self._path(name))
        except FileNotFoundError:
            return None

    def save(self, name: str, position: int) -> None:
        """Atomically updates a cursor. Durable on return.

        Raises:
            StorageFullError, DeviceError: The file cannot be written. The old cursor is kept.
        """
        assert layout.LOG_CURSORS.has_file(name + _SUFFIX), "listings would miss this cursor"
        self._disk.make_directory(self._directory)
        LOG_CURSOR.write(self._disk, self._path(name), position)

    def remove(self, name: str) -> None:
        """Removes a consumer's cursor, if it exists. Durable on return."""
        with contextlib.suppress(FileNotFoundError):
            self._disk.remove(self._path(name))
        # Sync even if the file was already gone. An earlier removal may not be durable, and the
        # cursor would then reappear and pin the WAL.
        with contextlib.suppress(FileNotFoundError):
            self._disk.sync_directory(self._directory)

    def _path(self, name: str) -> str:
        return posixpath.join(self._directory, name + _SUFFIX)


class CursorLogRetention:
    """Reports to `rucket.store.store.Store` which part of the WAL the consumers still need.

    Args:
        backlog_bytes_max: A consumer that falls further behind loses its position, so that a
            stalled consumer cannot fill the disk.
    """

    def __init__(self, cursors: LogCursors, log: MeasuredLog, backlog_bytes_max: int) -> None:
        self._cursors = cursors
        self._log = log
        self._backlog_bytes_max = backlog_bytes_max

    def first_needed(self) -> int | None:
        """Returns the first record that is still needed, or None if there are no consumers.

        This call blocks.
        """
        needed = [self._first_needed_by(name) for name in self._cursors.names()]
        if not needed:
            return None
        return max(min(needed), self._log.oldest_record_within(self._backlog_bytes_max))

    def _first_needed_by(self, name: str) -> int:
        try:
            position = self._cursors.load(name)
        except (CorruptionError, UnknownFormatError) as error:
            _logger.error(  # noqa: TRY400
                "cannot read a background job's saved position in the write-ahead log: %s. Old "
                "log records are kept until the log reaches its size limit",
                error,
            )
            return 1
        return 1 if position is None else position + 1


class ClosableIndex(IndexReader, Protocol):
    """An index reader that is opened for a brief read."""

    def close(self) -> None:
        """Closes the reader."""
        ...


class MeasuredLog(Protocol):
    """A log that knows the sizes of its records."""

    def oldest_record_within(self, size_bytes: int, /) -> int:
        """Returns the first record to keep if about `size_bytes` of the log are kept."""
        ...


class BacklogLimit:
    """A view of the WAL that reduces the consumers' backlog limits to what the disk can afford.

    Args:
        measure: Returns the budget of the disk. This call blocks.
    """

    def __init__(self, log: Wal, measure: Callable[[], SpaceBudget]) -> None:
        self._log = log
        self._measure = measure

    def oldest_record_within(self, size_bytes: int, /) -> int:
        """See `MeasuredLog.oldest_record_within`."""
        affordable_bytes = self._measure().backlog_bytes_max(self._log.size_bytes())
        return self._log.oldest_record_within(min(size_bytes, affordable_bytes))


class StreamLogRetention:
    """Reports which part of the WAL the streams still need.

    Args:
        open_index: Opens a separate index reader, because this class runs in another thread.
        backlog_bytes_max: See `CursorLogRetention`.
        backlog_overrides: Overrides of `backlog_bytes_max`, keyed by stream name. A key that ends
            with a slash applies to all streams whose names start with it.
    """

    def __init__(
        self,
        open_index: Callable[[], ClosableIndex],
        log: MeasuredLog,
        backlog_bytes_max: int,
        backlog_overrides: Mapping[str, int] = MappingProxyType({}),
    ) -> None:
        self._open_index = open_index
        self._log = log
        self._backlog_bytes_max = backlog_bytes_max
        self._backlog_overrides = backlog_overrides

    def first_needed(self) -> int | None:
        """See `CursorLogRetention.first_needed`."""
        with contextlib.closing(self._open_index()) as index, index.snapshot() as snapshot:
            found = stream_positions(snapshot)
        first_by_backlog: dict[int, int] = {}
        for name, position in found.items():
            if not name.startswith(REMOTE_LOG_PREFIX):
                group, slash, _ = name.partition("/")
                backlog = self._backlog_overrides.get(group + slash, self._backlog_bytes_max)
                backlog = self._backlog_overrides.get(name, backlog)
                first = position.sequence_number + 1
                first_by_backlog[backlog] = min(first, first_by_backlog.get(backlog, first))
        return min(
            (
                max(first, self._log.oldest_record_within(size))
                for size, first in first_by_backlog.items()
            ),
            default=None,
        )
