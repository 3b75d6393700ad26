"""Reads pages of the index's files only if the kernel has them in memory (``RWF_NOWAIT``).

SQLite does not expose its descriptors, so this module opens the files again. The index is replaced
only while the server is stopped, and SQLite keeps its WAL while any connection is open. Both
descriptors of a file therefore refer to the same inode.
"""

from __future__ import annotations

import os

from rucket.disk import page_cache
from rucket.ports.index import ColdPageError

_database_descriptors: dict[tuple[int, int], int] = {}
"""Never closed, because closing any descriptor of a file drops the process's POSIX locks on it."""


class ResidentPages:
    """The pages of one file.

    Args:
        is_locked: Whether SQLite locks the file. It locks the database, but not the WAL.
    """

    def __init__(self, path: str, *, is_locked: bool) -> None:
        self._is_locked = is_locked
        self._descriptor = _database_descriptor(path) if is_locked else _open(path)

    def read(self, size_bytes: int, offset: int) -> bytearray:
        """Returns a page, or raises ColdPageError. A blocking read then reports any real error."""
        page = bytearray(size_bytes)
        if page_cache.read_if_cached(self._descriptor, page, offset):
            return page
        raise ColdPageError

    def close(self) -> None:
        """Closes the file if that is safe."""
        descriptor, self._descriptor = self._descriptor, -1
        if descriptor >= 0 and not self._is_locked:
            os.close(descriptor)


def can_detect_cold_pages(database_path: str) -> bool:
    """Whether the file system supports ``RWF_NOWAIT``.

    The caller has just read the first page, so a file system that refuses it refuses all pages.
    """
    return page_cache.read_if_cached(_database_descriptor(database_path), bytearray(1), 0)


def _database_descriptor(path: str) -> int:
    status = os.stat(path)  # noqa: PTH116
    inode = status.st_dev, status.st_ino
    if inode not in _database_descriptors:
        _database_descriptors[inode] = _open(path)
    return _database_descriptors[inode]


def _open(path: str) -> int:
    descriptor = os.open(path, os.O_RDONLY)
    # A refused read still starts to load its page, and must not load the neighbors too.
    os.posix_fadvise(descriptor, 0, 0, os.POSIX_FADV_RANDOM)
    return descriptor
