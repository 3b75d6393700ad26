"""The port for file system access.

All methods block, so callers on an event loop must use `Tasks.run_blocking`. File data is durable
only after `File.sync_data`, and a directory entry only after `Disk.sync_directory`. Paths are
absolute.

Unless documented otherwise, every method raises StorageFullError when the device is out of space
(ENOSPC, EDQUOT), FilePermissionError when access is denied (EACCES), and DeviceError for any other
I/O error. The original OSError is the cause.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.model.layout import Layout

Buffer = bytes | bytearray | memoryview


class File(Protocol):
    """An open file."""

    def write_at(self, offset: int, buffers: Sequence[Buffer]) -> None:
        """Writes all `buffers` consecutively, starting at `offset`."""
        ...

    def read_at(self, offset: int, size_bytes: int) -> bytes:
        """Reads `size_bytes` bytes at `offset`. Returns fewer bytes only at the end of the file."""
        ...

    def read_cached_at(self, offset: int, size_bytes: int) -> Buffer | None:
        """Like `read_at`, but returns None if the read would have to wait for the device."""
        ...

    def sync_data(self) -> None:
        """Makes the file's data and size durable (fdatasync)."""
        ...

    def allocate(self, size_bytes: int) -> None:
        """Preallocates `size_bytes` bytes, so that later writes cannot run out of space."""
        ...

    def occupy(self, size_bytes: int) -> None:
        """Makes the file use `size_bytes` bytes of the device, even without preallocation support.

        The file's contents are undefined afterwards.
        """
        ...

    def try_lock(self) -> bool:
        """Tries to take an exclusive lock, which lasts until the file is closed or the process
        exits.

        The lock belongs to this handle, so a second handle in the same process also conflicts.

        Returns:
            True on success, or False if another handle holds the lock.
        """
        ...

    def try_lock_range(self, start: int, end: int) -> bool:
        """Like `try_lock`, but locks only the bytes from `start` up to `end` of a writable file.

        Range locks are independent of the lock taken by `try_lock`. The result is also False if the
        file system does not support range locks.
        """
        ...

    def unlock_range(self, start: int, end: int) -> None:
        """Releases this handle's lock on a range."""
        ...

    def data_ranges(self, start: int, end: int) -> list[tuple[int, int]]:
        """Finds the ranges that may contain data between two offsets, as (start, end) pairs.

        All other bytes have never been written or are holes, and read as zeros.
        """
        ...

    def punch_hole(self, start: int, end: int) -> bool:
        """Deallocates a byte range, which then reads as zeros.

        The change is durable after `sync_data`.

        Returns:
            False if the file system does not support holes.
        """
        ...

    def is_linked(self) -> bool:
        """Returns whether the file has a name in a directory."""
        ...

    def is_at(self, path: str) -> bool:
        """Returns whether `path` refers to this file, which may have been renamed or replaced."""
        ...

    def size_bytes(self) -> int:
        """Returns the current size of the file."""
        ...

    def link(self, path: str) -> None:
        """Gives a name to a file from `Disk.create_unnamed`, or a further name to any file.

        The name is durable after `Disk.sync_directory`.

        Raises:
            FileExistsError: the path already exists.
        """
        ...

    def close(self) -> None:
        """Closes the file. Closing twice is harmless."""
        ...


class Disk(Protocol):
    """The directories and files on a device."""

    def create(self, path: str) -> File:
        """Creates an empty file and opens it for reading and writing.

        Raises:
            FileExistsError: the path already exists.
        """
        ...

    def create_unnamed(self, directory: str) -> File:
        """Creates an unnamed file on the device that contains `directory`.

        The file is deleted on close unless it has been linked.
        """
        ...

    def supports_sparse_records(self, directory: str) -> bool:
        """Tests whether `File.data_ranges` finds 4 KiB holes and `File.is_linked` is reliable."""
        ...

    def open(self, path: str, *, writable: bool = False) -> File:
        """Opens an existing file.

        Raises:
            FileNotFoundError: the file does not exist.
        """
        ...

    def make_directory(self, path: str) -> None:
        """Durably creates `path` and any missing parent directories."""
        ...

    def make_directories(self, parent: str, names: Sequence[str]) -> None:
        """Creates missing subdirectories of an existing `parent` and syncs `parent` once."""
        ...

    def list_directory(self, path: str, layout: Layout | None = None) -> list[str]:
        """Returns the sorted names in a directory. With a `layout`, omits unrelated entries.

        Raises:
            FileNotFoundError: the directory does not exist.
        """
        ...

    def rename(self, source: str, target: str) -> None:
        """Renames a file, replacing `target`. The change is durable after `sync_directory`."""
        ...

    def remove(self, path: str) -> None:
        """Unlinks a file. The change is durable after `sync_directory`.

        Raises:
            FileNotFoundError: the file does not exist.
        """
        ...

    def modified_ms(self, path: str) -> int:
        """Returns the file's modification time in milliseconds since the Unix epoch.

        Raises:
            FileNotFoundError: the file does not exist.
        """
        ...

    def sync_directory(self, path: str) -> None:
        """Makes the entries of the directory `path` durable."""
        ...

    def free_bytes(self, path: str) -> int:
        """Returns the free space available to this process on the device that contains `path`.

        Raises:
            FileNotFoundError: the directory does not exist.
        """
        ...

    def capacity_bytes(self, path: str) -> int:
        """Returns the usable capacity of the device that contains `path`.

        This is the space that would be available if the device were empty.

        Raises:
            FileNotFoundError: the directory does not exist.
        """
        ...

    def file_system_of(self, path: str) -> str | None:
        """Returns a key that is equal for paths that share their free space, or None if unknown."""
        ...
