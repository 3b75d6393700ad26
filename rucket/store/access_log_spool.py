"""On-disk spool for access log lines. Gateways write the files, and maintenance delivers them.

::

    state/access-logs/MILLISECONDS-RANDOM    log lines, in the format in which they are delivered

A process writes one file at a time and locks the file before linking it into the directory. The
kernel releases the lock when the process exits for any reason, so an unlocked file is complete.
Files are never synced. Written lines survive a server crash, but a power failure may lose the
newest lines.
"""

from __future__ import annotations

import posixpath
from contextlib import closing, suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from rucket.model import layout
from rucket.store.small_documents import list_directory_or_empty, read_small_file

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.ports.clock import Clock
    from rucket.ports.disk import Disk, File
    from rucket.ports.random import Random

_UNIQUE_SIZE_BYTES: Final = 8


@dataclass(frozen=True, slots=True)
class SpoolLimits:
    """Limits of the access log spool.

    Attributes:
        age_s: A file is closed this long after its first line was written.
        file_size_bytes: A file is also closed when it reaches this size.
        size_bytes: Maximum total size of the files that await delivery.
    """

    age_s: float
    file_size_bytes: int
    size_bytes: int


class AccessLogWriter:
    """Writes the spool files of a single process. Blocking and not thread-safe."""

    def __init__(
        self, disk: Disk, directory: str, clock: Clock, random: Random, limits: SpoolLimits
    ) -> None:
        self._disk = disk
        self._directory = directory
        self._clock = clock
        self._random = random
        self._limits = limits
        self._file: File | None = None
        self._size_bytes = 0
        self._opened_at_s = 0.0

    @property
    def has_open_file(self) -> bool:
        """Whether a file is waiting for `finish`."""
        return self._file is not None

    def write(self, lines: Sequence[bytes]) -> bool:
        """Appends lines to the spool. Returns False if the spool is full.

        Raises:
            StorageFullError, DeviceError: The lines cannot be written.
        """
        self.finish_if_due()
        if self._file is None:
            if spooled_size_bytes(self._disk, self._directory) >= self._limits.size_bytes:
                return False
            self._file = self._create_file()
        self._file.write_at(self._size_bytes, lines)
        self._size_bytes += sum(map(len, lines))
        return True

    def finish_if_due(self) -> None:
        """Closes the current file if it has reached the age or size limit."""
        if self._file is None:
            return
        age_s = self._clock.monotonic_s() - self._opened_at_s
        if age_s >= self._limits.age_s or self._size_bytes >= self._limits.file_size_bytes:
            self.finish()

    def finish(self) -> None:
        """Closes the current file, if any, so that it can be delivered."""
        if self._file is not None:
            self._file.close()
            self._file = None

    def _create_file(self) -> File:
        unique = self._random.token_bytes(_UNIQUE_SIZE_BYTES).hex()
        file = self._disk.create_unnamed(self._directory)
        try:
            is_locked = file.try_lock()
            assert is_locked, "a newly created spool file cannot already be locked"
            file.link(posixpath.join(self._directory, f"{self._clock.wall_ms():015}-{unique}"))
        except BaseException:
            file.close()
            raise
        self._size_bytes = 0
        self._opened_at_s = self._clock.monotonic_s()
        return file


class AccessLogSpool:
    """Implements `SpooledAccessLogs` from `rucket.jobs.delivery.access_logs`. All calls block."""

    def __init__(self, disk: Disk, directory: str) -> None:
        self._disk = disk
        self._directory = directory

    def completed_files(self) -> Sequence[str]:
        """Returns the names of the completed files, oldest first."""
        names = list_directory_or_empty(self._disk, self._directory, layout.ACCESS_LOGS)
        return [name for name in names if self._is_finished(name)]

    def started_ms(self, name: str) -> int:
        """Returns the time of a file's first line."""
        return int(name.partition("-")[0])

    def read(self, name: str) -> bytes:
        """Returns the log lines in a file."""
        return read_small_file(self._disk, posixpath.join(self._directory, name))

    def remove(self, name: str) -> None:
        """Deletes a file. The deletion is not synced, so a power failure may undo it."""
        with suppress(FileNotFoundError):
            self._disk.remove(posixpath.join(self._directory, name))

    def _is_finished(self, name: str) -> bool:
        with closing(self._disk.open(posixpath.join(self._directory, name))) as file:
            return file.try_lock()


def spooled_size_bytes(disk: Disk, directory: str) -> int:
    """Returns the total size of the undelivered files. Creates the directory if necessary."""
    disk.make_directory(directory)
    size_bytes = 0
    for name in disk.list_directory(directory, layout.ACCESS_LOGS):
        path = posixpath.join(directory, name)
        with suppress(FileNotFoundError), closing(disk.open(path)) as file:
            size_bytes += file.size_bytes()  # The file may have just been delivered.
    return size_bytes
