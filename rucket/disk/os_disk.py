"""The Linux implementation of the `Disk` port.

Only this module and `os_file` open, sync, link, rename or remove files in the data directory.
"""

from __future__ import annotations

import os
from pathlib import Path
from typing import TYPE_CHECKING

from typing_extensions import override

from rucket.disk.direct_writes import PageBuffers
from rucket.disk.os_file import OsFile, device_errors
from rucket.disk.read_buffers import ReadBuffers
from rucket.ports.disk import Disk

if TYPE_CHECKING:
    from collections.abc import Sequence

_FILE_MODE = 0o600
_DIRECTORY_MODE = 0o700
_NANOSECONDS_PER_MS = 1_000_000


class OsDisk(Disk):
    """Access to the local file system. Creates files with mode 0600 and directories with 0700."""

    def __init__(self) -> None:
        self._page_buffers = PageBuffers()
        self._read_buffers = ReadBuffers()

    @override
    def create(self, path: str) -> OsFile:
        with device_errors(path):
            flags = os.O_RDWR | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC
            return self._file(os.open(path, flags, _FILE_MODE), path)

    @override
    def create_unnamed(self, directory: str) -> OsFile:
        """Creates an unnamed file.

        Requires O_TMPFILE, which is supported by ext4, XFS, Btrfs, tmpfs and recent overlayfs.
        """
        with device_errors(directory):
            flags = os.O_RDWR | os.O_TMPFILE | os.O_CLOEXEC
            descriptor = os.open(directory, flags, _FILE_MODE)
            return self._file(descriptor, f"{directory}/(unnamed)")

    @override
    def open(self, path: str, *, writable: bool = False) -> OsFile:
        with device_errors(path):
            flags = (os.O_RDWR if writable else os.O_RDONLY) | os.O_CLOEXEC
            return self._file(os.open(path, flags), path)

    def _file(self, descriptor: int, path: str) -> OsFile:
        return OsFile(descriptor, path, self._page_buffers, self._read_buffers)

    @override
    def make_directory(self, path: str) -> None:
        directory = Path(path)
        missing = []
        while not directory.exists():
            missing.append(directory)
            directory = directory.parent
        # A process may have created the existing ancestor and been killed before syncing its
        # parent. If the parent is unreadable, Rucket cannot have created the ancestor.
        if os.access(directory.parent, os.R_OK):
            self.sync_directory(str(directory.parent))
        for directory in reversed(missing):
            with device_errors(str(directory)):
                directory.mkdir(_DIRECTORY_MODE, exist_ok=True)
            self.sync_directory(str(directory.parent))

    @override
    def make_directories(self, parent: str, names: Sequence[str]) -> None:
        with device_errors(parent):
            for name in names:
                Path(parent, name).mkdir(_DIRECTORY_MODE, exist_ok=True)
        self.sync_directory(parent)

    @override
    def list_directory(self, path: str) -> list[str]:
        with device_errors(path):
            return sorted(os.listdir(path))

    @override
    def rename(self, source: str, target: str) -> None:
        with device_errors(source):
            os.rename(source, target)

    @override
    def remove(self, path: str) -> None:
        with device_errors(path):
            os.unlink(path)

    @override
    def modified_ms(self, path: str) -> int:
        with device_errors(path):
            return os.stat(path).st_mtime_ns // _NANOSECONDS_PER_MS

    @override
    def sync_directory(self, path: str) -> None:
        with device_errors(path):
            descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
            try:
                os.fsync(descriptor)
            finally:
                os.close(descriptor)

    @override
    def free_bytes(self, path: str) -> int:
        with device_errors(path):
            status = os.statvfs(path)
            return status.f_bavail * status.f_frsize

    @override
    def capacity_bytes(self, path: str) -> int:
        with device_errors(path):
            status = os.statvfs(path)
            reserved_blocks = status.f_bfree - status.f_bavail
            return (status.f_blocks - reserved_blocks) * status.f_frsize
