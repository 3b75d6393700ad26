"""A lock that suspends garbage collection while a backup copies blobs.

Backups take a shared flock(2) on a file, and each garbage collection batch takes an exclusive lock.
The kernel releases the lock when a process dies, so garbage collection resumes even if a backup is
killed.
"""

from __future__ import annotations

import fcntl
import os
import posixpath
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from typing import TYPE_CHECKING, Final

from rucket.disk.os_disk import OsDisk
from rucket.disk.os_file import device_errors

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket.model.errors import OperatingError
    from rucket.ports.disk import Disk

LOCK: Final = "LOCK"


class GcLock:
    """The garbage collection lock of a data directory.

    Args:
        path: the lock file, which is created if necessary.

    Raises:
        DeviceError: from either method, if the file is missing and the disk rejects writes.
        StorageFullError: from either method, if there is no space to create the file.
    """

    def __init__(self, path: str) -> None:
        self._path = path

    @contextmanager
    def suspend_gc(self) -> Iterator[None]:
        """Suspends garbage collection inside the context. Waits for a running batch to finish."""
        descriptor = self._open()
        try:
            fcntl.flock(descriptor, fcntl.LOCK_SH)
            yield
        finally:
            os.close(descriptor)

    @contextmanager
    def try_lock_for_gc(self) -> Iterator[bool]:
        """Yields whether garbage may be deleted inside the context (False during a backup)."""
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
        # Read access is enough for flock, and still works when the disk is read-only.
        flags = os.O_RDONLY | os.O_CREAT | os.O_CLOEXEC
        with device_errors(self._path):
            try:
                descriptor = os.open(self._path, flags, 0o600)
            except FileNotFoundError:
                OsDisk().make_directory(posixpath.dirname(self._path))
                descriptor = os.open(self._path, flags, 0o600)
        if os.geteuid() == 0:
            # Root may back up the server of another user, who must still be able to take the lock.
            with suppress(OSError):
                owner = Path(self._path).parent.stat()
                status = os.fstat(descriptor)
                is_new = status.st_uid == 0 and status.st_nlink == 1 and not status.st_size
                if owner.st_uid and is_new and os.path.samestat(status, os.lstat(self._path)):
                    os.fchown(descriptor, owner.st_uid, owner.st_gid)
        return descriptor


@contextmanager
def locked_for_backup(
    directory: str, busy_error: OperatingError, disk: Disk | None = None
) -> Iterator[None]:
    """Locks a directory so that only one backup can use it at a time.

    Raises:
        OperatingError: another process holds the lock. The exception raised is `busy_error`.
    """
    disk, path = disk or OsDisk(), posixpath.join(directory, LOCK)
    with suppress(FileExistsError):
        disk.create(path).close()
    with closing(disk.open(path, writable=True)) as file:
        if not file.try_lock():
            raise busy_error
        yield
