"""Cursors of the consumers of the log: small files, one for each. The log keeps records that a
consumer hasn't read. Streams, which all nodes of a cluster have to know, are in the index instead
(`rucket.state.rules.stream_rules`).

::

    {"format_version": 1, "check": CRC32C of the JSON of "cursor",
     "cursor": {"position": sequence number of the last record that is done with}}
"""

from __future__ import annotations

import contextlib
import logging
import posixpath
from types import MappingProxyType
from typing import TYPE_CHECKING, Final, Protocol

from rucket.model.errors import CorruptionError, UnknownFormatError
from rucket.ports.index import IndexReader
from rucket.state.rules.stream_rules import OF_OTHER_LOGS, stream_positions
from rucket.store.small_documents import DocumentFormat, names_in

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from rucket.ports.disk import Disk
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
    """The cursors in `directory`. All calls block."""

    def __init__(self, disk: Disk, directory: str) -> None:
        self._disk = disk
        self._directory = directory

    def names(self) -> list[str]:
        """The consumers that have a cursor."""
        found = names_in(self._disk, self._directory)
        return [name.removesuffix(_SUFFIX) for name in found if name.endswith(_SUFFIX)]

    def load(self, name: str) -> int | None:
        """The last record that the consumer is done with; None if it has no cursor.

        Raises:
            CorruptionError, UnknownFormatError: it isn't what was written.
            DeviceError: it can't be read.
        """
        try:
            return LOG_CURSOR.read(self._disk, self._path(name))
        except FileNotFoundError:
            return None

    def save(self, name: str, position: int) -> None:
        """Moves the cursor; durable on return. A crash leaves it here or there.

        Raises:
            StorageFullError, DeviceError: it can't be written; the old one is still there.
        """
        self._disk.make_directory(self._directory)
        LOG_CURSOR.write(self._disk, self._path(name), position)

    def remove(self, name: str) -> None:
        """Forgets a consumer that is no more; harmless where there is none. Durable on return."""
        with contextlib.suppress(FileNotFoundError):
            self._disk.remove(self._path(name))
        # Also where it is gone already: its remover may have been killed before that was durable,
        # and it would come back to hold the log.
        with contextlib.suppress(FileNotFoundError):
            self._disk.sync_directory(self._directory)

    def _path(self, name: str) -> str:
        return posixpath.join(self._directory, name + _SUFFIX)


class LogNeededByCursors:
    """The first record that consumers of the log need (a bound of `rucket.store.store.Store`).

    Args:
        backlog_bytes_max: a consumer that is further behind loses its place, so that one which
            stands still doesn't fill the disk.
    """

    def __init__(self, cursors: LogCursors, log: Wal, backlog_bytes_max: int) -> None:
        self._cursors = cursors
        self._log = log
        self._backlog_bytes_max = backlog_bytes_max

    def first_needed(self) -> int | None:
        """The sequence number of the first record that is still needed; None if there are no
        consumers. Blocks.
        """
        wanted = [self._wanted(name) for name in self._cursors.names()]
        if not wanted:
            return None
        return max(min(wanted), self._log.first_within(self._backlog_bytes_max))

    def _wanted(self, name: str) -> int:
        try:
            position = self._cursors.load(name)
        except (CorruptionError, UnknownFormatError) as error:
            _logger.error(  # noqa: TRY400
                "the log keeps as much as it may, since a consumer's position is damaged: %s",
                error,
            )
            return 1
        return 1 if position is None else position + 1


class ClosableIndex(IndexReader, Protocol):
    """An index that is read for a moment."""

    def close(self) -> None:
        """Gives its files back."""
        ...


class LogNeededByStreams:
    """The first record that streams need of the log.

    Args:
        open_index: the index, to be read in another thread than the node reads it in.
        backlog_bytes_max: as for cursors.
        own_backlogs: the same for streams that have a bound of their own, by name.
    """

    def __init__(
        self,
        open_index: Callable[[], ClosableIndex],
        log: Wal,
        backlog_bytes_max: int,
        own_backlogs: Mapping[str, int] = MappingProxyType({}),
    ) -> None:
        self._open_index = open_index
        self._log = log
        self._backlog_bytes_max = backlog_bytes_max
        self._own_backlogs = own_backlogs

    def first_needed(self) -> int | None:
        """As `LogNeededByCursors.first_needed`."""
        with contextlib.closing(self._open_index()) as index, index.snapshot() as snapshot:
            found = stream_positions(snapshot)
        first_by_backlog: dict[int, int] = {}
        for name, position in found.items():
            if not name.startswith(OF_OTHER_LOGS):
                backlog = self._own_backlogs.get(name, self._backlog_bytes_max)
                first = position.sequence_number + 1
                first_by_backlog[backlog] = min(first, first_by_backlog.get(backlog, first))
        return min(
            (max(first, self._log.first_within(size)) for size, first in first_by_backlog.items()),
            default=None,
        )
