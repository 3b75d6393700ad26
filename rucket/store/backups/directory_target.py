"""Implements the `BackupTarget` port on a directory, such as a network mount."""

from __future__ import annotations

import posixpath
from contextlib import closing, contextmanager, suppress
from typing import TYPE_CHECKING, Final

from rucket.model import layout
from rucket.model.errors import BackupTargetError
from rucket.ports.backup_target import BLOBS, ListedFile, folder_layout
from rucket.store.small_documents import list_directory_or_empty, replace_small_file

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator

    from rucket.ports.disk import Buffer, Disk

_LOCK: Final = "LOCK"


class DirectoryTarget:
    """A `BackupTarget` that stores files in a directory.

    Args:
        directory: The target directory, which is created on the first write.
    """

    def __init__(self, disk: Disk, directory: str) -> None:
        self._disk = disk
        self._directory = directory

    @contextmanager
    def lock(self) -> Iterator[None]:
        """See `BackupTarget.lock`. The kernel releases the lock when the process exits."""
        self._disk.make_directory(self._directory)
        path = self._path(_LOCK)
        with suppress(FileExistsError):
            self._disk.create(path).close()
        with closing(self._disk.open(path, writable=True)) as file:
            if not file.try_lock():
                raise BackupTargetError(f"another backup is being written to {self._directory}")
            yield

    def check_lock(self) -> None:
        """See `BackupTarget.check_lock`. A file lock is held until its file is closed."""

    def write(self, name: str, data: Buffer) -> None:
        """See `BackupTarget.write`."""
        path = self._path(name)
        try:
            replace_small_file(self._disk, path, data)
        except FileNotFoundError:
            self._disk.make_directory(posixpath.dirname(path))
            replace_small_file(self._disk, path, data)

    def read(self, name: str, size_bytes_max: int | None = None) -> bytes:
        """See `BackupTarget.read`."""
        with closing(self._disk.open(self._path(name))) as file:
            return file.read_at(0, file.size_bytes() if size_bytes_max is None else size_bytes_max)

    def list_names(self, folder: str) -> list[str]:
        """See `BackupTarget.list_names`."""
        return self._list(folder, folder_layout(folder))

    def list_blob_files(self) -> Iterator[ListedFile]:
        """See `BackupTarget.list_blob_files`."""
        for shard in self._list(BLOBS, layout.BACKUP_SHARDS):
            for name in self._list(f"{BLOBS}/{shard}", layout.BACKUP_PIECES):
                yield ListedFile(f"{BLOBS}/{shard}/{name}", None)

    def for_each[T](
        self, items: Iterable[T], work: Callable[[T], object], concurrency: int
    ) -> None:
        """See `BackupTarget.for_each`. A disk has no round trips to hide."""
        del concurrency
        for item in items:
            work(item)

    def extend_retention(self, model: str, names: Iterable[str]) -> str:
        """See `BackupTarget.extend_retention`. The files of a directory have no retention."""
        del model, names
        return ""

    def remove(self, name: str) -> None:
        """See `BackupTarget.remove`."""
        with suppress(FileNotFoundError):
            self._disk.remove(self._path(name))

    def _list(self, folder: str, names: layout.Layout) -> list[str]:
        return list_directory_or_empty(self._disk, self._path(folder), names)

    def _path(self, name: str) -> str:
        return posixpath.join(self._directory, name)
