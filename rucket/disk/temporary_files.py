"""Emulates unnamed files on file systems without O_TMPFILE, such as NFS and most FUSE mounts.

A temporary file has a reserved name, and its creator holds a lock on it. An unlocked temporary file
was therefore left by a crash. Listing a directory hides all temporary files and deletes the
unlocked ones.

A file gets its final name by a rename. A hard link would be unsafe, because FUSE can treat the two
names as separate files. Other processes would then miss the lock that protects an open segment.
"""

from __future__ import annotations

import errno
import fcntl
import os
import time
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING, Final, override

from rucket.disk.os_file import OsFile, device_errors
from rucket.model.layout import TEMPORARY_FILES, EntryKind, Layout

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket.disk.direct_writes import PageBuffers
    from rucket.disk.read_buffers import ReadBuffers

PREFIX: Final = ".rucket-tmp-"

# FUSE and NFS give these names to files that were deleted while they were open.
_HIDDEN_PREFIXES: Final = (PREFIX, ".fuse_hidden", ".nfs")
_CREATE_ATTEMPTS_MAX: Final = 100
_LOCK_TIMEOUT_S: Final = 30.0
_LOCK_POLL_S: Final = 0.001


def temporary_path(directory: str) -> str:
    """Returns a new path in `directory` that listings hide."""
    return os.path.join(directory, PREFIX + os.urandom(12).hex())


def list_and_clean(directory: str, layout: Layout | None = None) -> list[str]:
    """Returns the names of a directory's permanent entries, and deletes abandoned files.

    With a `layout`, the result omits unrelated entries.
    """
    names = []
    with os.scandir(directory) as entries:
        for entry in entries:
            name = entry.name
            if not name.startswith(_HIDDEN_PREFIXES):
                if layout is None or layout.owns(name, kind_of(entry)):
                    names.append(name)
            elif TEMPORARY_FILES.has_file(name):
                with suppress(OSError), _opened(entry.path, os.O_RDWR | os.O_NOFOLLOW) as file:
                    if _try_lock(file):
                        os.unlink(entry.path)
    return names


def kind_of(entry: os.DirEntry[str]) -> EntryKind:
    """Returns the type of an entry. Most file systems report it without another system call."""
    if entry.is_file(follow_symlinks=False):
        return EntryKind.FILE
    return EntryKind.DIRECTORY if entry.is_dir(follow_symlinks=False) else EntryKind.OTHER


class TemporaryFile(OsFile):
    """A new file in `directory` that is deleted on close unless it has been linked."""

    def __init__(
        self, directory: str, mode: int, page_buffers: PageBuffers, read_buffers: ReadBuffers
    ) -> None:
        super().__init__(*_create_locked(directory, mode), page_buffers, read_buffers)
        self._is_temporary = True
        self._keeps_lock = False

    @override
    def try_lock(self) -> bool:
        self._keeps_lock = True
        return self._is_temporary or super().try_lock()

    @override
    def is_linked(self) -> bool:
        return not self._is_temporary and super().is_linked()

    @override
    def link(self, path: str) -> None:
        """Renames the file to `path`, which must not exist."""
        assert self._is_temporary, "a file is linked only once"
        # These file systems usually lack RENAME_NOREPLACE too, so a lock makes the check atomic.
        with device_errors(path), _locked_directory(os.path.dirname(path)):
            with suppress(FileNotFoundError):
                os.lstat(path)
                raise FileExistsError(errno.EEXIST, os.strerror(errno.EEXIST), path)
            os.rename(self._path, path)
            self._path, self._is_temporary = path, False
            if not self._keeps_lock:
                fcntl.flock(self._descriptor, fcntl.LOCK_UN)

    @override
    def close(self) -> None:
        was_temporary, self._is_temporary = self._is_temporary, False
        if not was_temporary:
            super().close()
            return
        with suppress(OSError):  # A delayed write error does not matter for discarded data.
            super().close()
        with suppress(OSError):  # The next listing tries again.
            os.unlink(self._path)


def _create_locked(directory: str, mode: int) -> tuple[int, str]:
    for _ in range(_CREATE_ATTEMPTS_MAX):
        path = temporary_path(directory)
        try:
            descriptor = os.open(path, os.O_RDWR | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, mode)
        except FileNotFoundError as error:
            if os.path.isdir(directory):  # For example, /proc refuses new files with ENOENT.
                raise OSError(errno.EPERM, "the directory does not accept new files") from error
            raise
        try:
            # Until the file is locked, a concurrent listing may delete it.
            if _try_lock(descriptor) and os.path.lexists(path):
                return descriptor, path
        except OSError:
            os.close(descriptor)
            os.unlink(path)
            raise
        os.close(descriptor)
    raise OSError(errno.EBUSY, "another process keeps locking or deleting new temporary files")


@contextmanager
def _locked_directory(directory: str) -> Iterator[None]:
    with _opened(directory, os.O_RDONLY | os.O_DIRECTORY) as descriptor:
        deadline_s = time.monotonic() + _LOCK_TIMEOUT_S
        while not _try_lock(descriptor):
            if time.monotonic() >= deadline_s:
                raise OSError(errno.EBUSY, f"another process does not unlock {directory}")
            time.sleep(_LOCK_POLL_S)
        yield


@contextmanager
def _opened(path: str, flags: int) -> Iterator[int]:
    descriptor = os.open(path, flags | os.O_CLOEXEC)
    try:
        yield descriptor
    finally:
        os.close(descriptor)


def _try_lock(descriptor: int) -> bool:
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True
