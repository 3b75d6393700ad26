"""Where backups are kept, as everything above this layer may know it: files by name."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple, Protocol

if TYPE_CHECKING:
    from collections.abc import Iterator
    from contextlib import AbstractContextManager

    from rucket.ports.disk import Buffer

BLOBS: Final = "blobs"
"""The folder of blob files. It has one level of subfolders, named by two hexadecimal digits."""


class ListedFile(NamedTuple):
    """A file in a listing.

    Attributes:
        name: the full name, including the folder.
        size_bytes: None if the listing does not report sizes.
    """

    name: str
    size_bytes: int | None


class BackupTarget(Protocol):
    """A directory, or a prefix in a bucket of another store. Names are paths with slashes. All
    calls block, and may come from any thread.

    Every call raises BackupTargetError where another store doesn't answer or refuses, and
    StorageFullError or DeviceError where a directory does.
    """

    def lock(self) -> AbstractContextManager[None]:
        """A lock against other processes that change backups there.

        Raises:
            BackupTargetError: somebody does.
        """
        ...

    def check_lock(self) -> None:
        """Confirms that the lock has been held without interruption since it was acquired.

        Raises:
            BackupTargetError: the lock is lost.
        """
        ...

    def write(self, name: str, data: Buffer) -> None:
        """Writes a file, in place of one of the same name: all of it or nothing. Durable on
        return.
        """
        ...

    def read(self, name: str, size_bytes_max: int | None = None) -> bytes:
        """The first `size_bytes_max` bytes of a file; None: all of it.

        Raises:
            FileNotFoundError: there is none.
        """
        ...

    def list_names(self, folder: str) -> list[str]:
        """The sorted names of all files in a folder, without the folder; empty if it is missing.

        Raises:
            BackupTargetError: the listing cannot be completed. A partial list is never returned.
        """
        ...

    def list_blob_files(self) -> Iterator[ListedFile]:
        """Streams all files under `BLOBS`. Raises like `list_names`."""
        ...

    def remove(self, name: str) -> None:
        """Removes a file if it exists. Only `remove_from_target` may call this.

        Raises:
            BackupTargetError: the target refuses, or the lock is lost.
        """
        ...
