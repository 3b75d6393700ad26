"""The garbage gate: nothing is removed while a backup copies blobs.

A flock(2) on a file: shared by backups, exclusive for each batch of garbage. The kernel drops it
when a process dies, so that a backup that was killed holds nothing.
"""

from __future__ import annotations

import fcntl
import os
import posixpath
from contextlib import contextmanager
from typing import TYPE_CHECKING, Final

from rucket.disk.os_disk import OsDisk
from rucket.disk.os_file import device_errors

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket.model.errors import OperatingError

LOCK: Final = "LOCK"


class GarbageGate:
    """The gate of a data directory.

    Args:
        path: of the file, made where it is missing.

    Raises:
        DeviceError: by both methods, for a file that is missing on a disk that refuses writes.
        StorageFullError: by both methods, where there is no room for it.
    """

    def __init__(self, path: str) -> None:
        self._path = path

    @contextmanager
    def closed(self) -> Iterator[None]:
        """No garbage is removed meanwhile. Waits for a batch that is being removed."""
        descriptor = self._open()
        try:
            fcntl.flock(descriptor, fcntl.LOCK_SH)
            yield
        finally:
            os.close(descriptor)

    @contextmanager
    def passed(self) -> Iterator[bool]:
        """Yields whether garbage may be removed meanwhile."""
        descriptor = self._open()
        try:
            try:
                fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                yield False
            else:
                yield True
        finally:
            os.close(descriptor)

    def _open(self) -> int:
        # For reading, which is enough for a lock and goes on when the disk is read-only.
        flags = os.O_RDONLY | os.O_CREAT | os.O_CLOEXEC
        with device_errors(self._path):
            try:
                return os.open(self._path, flags, 0o600)
            except FileNotFoundError:
                OsDisk().make_directory(posixpath.dirname(self._path))
                return os.open(self._path, flags, 0o600)


@contextmanager
def locked_for_backup(directory: str, taken: OperatingError) -> Iterator[None]:
    """Holds the lock on a directory that one backup uses at a time.

    Raises:
        OperatingError: `taken`, where another process has it.
    """
    flags = os.O_RDWR | os.O_CREAT | os.O_CLOEXEC
    with device_errors(directory):
        descriptor = os.open(posixpath.join(directory, LOCK), flags, 0o600)
    try:
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError as error:
            raise taken from error
        yield
    finally:
        os.close(descriptor)
