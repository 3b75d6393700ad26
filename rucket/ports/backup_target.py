"""Where backups are kept, as everything above this layer may know it: files by name."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from contextlib import AbstractContextManager

    from rucket.ports.disk import Buffer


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
        """The names of all files in a folder, without it, sorted; none where it is missing."""
        ...

    def remove(self, name: str) -> None:
        """Removes a file; harmless where there is none."""
        ...
