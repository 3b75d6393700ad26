"""A `Disk` that changes nothing while its paths lead to the wrong disk."""

from __future__ import annotations

from typing import TYPE_CHECKING, override

from rucket.disk.os_disk import OsDisk

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket.disk.os_file import OsFile
    from rucket.model.layout import Layout


class GuardedDisk(OsDisk):
    """Calls `check` for each change of a directory, and for each file that is opened for writing.

    An open file stays on its disk and cannot be linked into another disk, so its writes need no
    check. Plain reads need none either, because a blob's file names the blob.

    Args:
        check: raises `DeviceError` if another disk has taken the place of the expected disk.
    """

    def __init__(self, check: Callable[[], None]) -> None:
        super().__init__()
        self._check = check

    def _checked(self, file: OsFile) -> OsFile:
        """Checks after the file has been opened, which leaves no moment for an unnoticed swap."""
        try:
            self._check()
        except BaseException:
            file.close()
            raise
        return file

    @override
    def create(self, path: str) -> OsFile:
        self._check()
        return super().create(path)

    @override
    def create_unnamed(self, directory: str) -> OsFile:
        return self._checked(super().create_unnamed(directory))

    @override
    def open(self, path: str, *, writable: bool = False) -> OsFile:
        file = super().open(path, writable=writable)
        return self._checked(file) if writable else file

    @override
    def make_directory(self, path: str) -> None:
        self._check()
        super().make_directory(path)

    @override
    def make_directories(self, parent: str, names: Sequence[str]) -> None:
        self._check()
        super().make_directories(parent, names)

    @override
    def list_directory(self, path: str, layout: Layout | None = None) -> list[str]:
        self._check()  # Jobs would take the other disk's blobs for orphans, and miss their own.
        return super().list_directory(path, layout)

    @override
    def rename(self, source: str, target: str) -> None:
        self._check()
        super().rename(source, target)

    @override
    def remove(self, path: str) -> None:
        self._check()
        super().remove(path)

    @override
    def sync_directory(self, path: str) -> None:
        super().sync_directory(path)
        self._check()
