"""The port for backup storage, which holds files by name."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple, Protocol

from rucket.model import layout

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator
    from contextlib import AbstractContextManager

    from rucket.ports.disk import Buffer

BLOBS: Final = "blobs"
"""The folder for blob files. Its subfolders are named with two hexadecimal digits."""

_UNRELATED: Final = layout.Layout()


class ListedFile(NamedTuple):
    """A file in a listing.

    Attributes:
        name: the full name, including the folder.
        size_bytes: None if the listing does not report sizes.
    """

    name: str
    size_bytes: int | None


def folder_layout(folder: str) -> layout.Layout:
    """Returns the layout of one of a cluster backup's folders, such as ``blobs/0a``."""
    found = layout.CLUSTER_BACKUP
    for name in folder.split("/"):
        found = found.subdirectory(name) or _UNRELATED
    return found


class BackupTarget(Protocol):
    """A directory, or a bucket prefix in another object store.

    Names are slash-separated paths. All methods block and are thread-safe. Listings omit the files
    of other programs (`rucket.model.layout`).

    Any method raises BackupTargetError if the remote store is unreachable or rejects the request. A
    directory target raises StorageFullError or DeviceError instead.
    """

    def lock(self) -> AbstractContextManager[None]:
        """Locks the target against other processes that modify backups.

        Raises:
            BackupTargetError: another process holds the lock.
        """
        ...

    def check_lock(self) -> None:
        """Confirms that the lock has been held without interruption since it was acquired.

        Raises:
            BackupTargetError: the lock is lost.
        """
        ...

    def write(self, name: str, data: Buffer) -> None:
        """Atomically creates or replaces a file. The file is durable on return."""
        ...

    def read(self, name: str, size_bytes_max: int | None = None) -> bytes:
        """Returns the first `size_bytes_max` bytes of a file, or the whole file if the limit is
        None.

        Raises:
            FileNotFoundError: the file does not exist.
        """
        ...

    def list_names(self, folder: str) -> list[str]:
        """Returns the sorted base names of the files in a folder. A missing folder counts as empty.

        Raises:
            BackupTargetError: the listing cannot be completed. A partial list is never returned.
        """
        ...

    def list_blob_files(self) -> Iterator[ListedFile]:
        """Streams all files under `BLOBS`. Raises the same errors as `list_names`."""
        ...

    def for_each[T](
        self, items: Iterable[T], work: Callable[[T], object], concurrency: int
    ) -> None:
        """Calls `work` for each item. A remote target runs up to `concurrency` calls at once.

        After a failure, no further calls start. The error is raised once the running calls finish.
        """
        ...

    def extend_retention(self, model: str, names: Iterable[str]) -> str:
        """Protects the named files from deletion for at least as long as the file `model`.

        If `model` has no retention, `names` is not consumed.

        Returns:
            The reason why the retention of `model` is unknown, or an empty string.

        Raises:
            BackupTargetError: `model` has a retention, and the target refuses to extend another.
            FileNotFoundError: a file does not exist.
        """
        ...

    def remove(self, name: str) -> None:
        """Removes a file if it exists. Only `remove_from_target` may call this.

        Raises:
            BackupTargetError: the target refuses, or the lock is lost.
        """
        ...
