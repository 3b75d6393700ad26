"""The Linux implementation of the `Disk` port.

Only this package opens, syncs, links, renames or removes files in the data directory.
"""

from __future__ import annotations

import errno
import os
from contextlib import closing, contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, override

from rucket.disk import file_status
from rucket.disk.direct_writes import PageBuffers
from rucket.disk.os_file import OsFile, device_errors
from rucket.disk.physical_disks import DiskTopology
from rucket.disk.read_buffers import ReadBuffers
from rucket.disk.temporary_files import TemporaryFile, list_and_clean
from rucket.model.errors import DeviceError
from rucket.ports.disk import Disk

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from rucket.model.layout import Layout

_FILE_MODE = 0o600
_DIRECTORY_MODE = 0o700
_NANOSECONDS_PER_MS = 1_000_000
_HOLE_BYTES = 4096
# open(2) lists ENOENT for missing support too. If the directory is missing, the fallback fails.
_NO_TMPFILE = frozenset({errno.EOPNOTSUPP, errno.EISDIR, errno.EINVAL, errno.ENOSYS, errno.ENOENT})

_markers: list[Path] = []
_marked_directories: dict[str, Path] = {}
_pins: dict[str, tuple[str, os.stat_result]] = {}


def require_marker(marker: Path) -> None:
    """Allows entries to be created beside and below `marker` only while that file exists.

    The file disappears when its disk is unmounted, so nothing is created on the disk below. The
    rule applies to this process and to the processes that it forks afterwards.
    """
    if marker not in _markers:
        _markers.append(marker)
    _marked_directories[str(marker.parent)] = marker


def _check_marker(directory: str) -> None:
    """Guards the files beside a marker. Deeper directories disappear with their disk."""
    marker = _marked_directories.get(directory)
    if marker is not None and not os.path.lexists(marker):
        raise DeviceError(f"cannot write to {directory} without {marker}. Is the disk mounted?")


@contextmanager
def pin_directory(lock_path: Path, descriptor: int) -> Iterator[None]:
    """Refuses changes in the directory of a lock file while another directory has taken its place.

    The open descriptor keeps the file's device and inode numbers from being reused. The rule
    applies to this process and to the processes that it forks afterwards.
    """
    prefix = os.path.join(lock_path.parent, "")
    _pins[prefix] = str(lock_path), os.fstat(descriptor)
    try:
        yield
    finally:
        _pins.pop(prefix, None)


def pinned_file_id(directory: Path) -> tuple[int, int]:
    """Returns the device and inode numbers of the lock file that pins a directory."""
    _, status = _pins[os.path.join(directory, "")]
    return status.st_dev, status.st_ino


def check_pins(path: str) -> None:
    """Raises `DeviceError` if a path now leads into another directory than the pinned one.

    A missing lock file is no proof of another directory, and is handled elsewhere.
    """
    for prefix, (lock_path, expected) in _pins.items():
        if f"{path}/".startswith(prefix):
            try:
                found = os.stat(lock_path)
            except OSError:
                continue
            if not os.path.samestat(found, expected):
                raise DeviceError(
                    f"another directory has taken the place of {prefix} since the server started. "
                    "Mount the server's own disk there, and restart the server"
                )


class OsDisk(Disk):
    """Access to the local file system. Creates files with mode 0600 and directories with 0700."""

    def __init__(self) -> None:
        self._page_buffers = PageBuffers()
        self._read_buffers = ReadBuffers()

    @override
    def create(self, path: str) -> OsFile:
        _check_marker(path.rpartition("/")[0])
        check_pins(path)
        with device_errors(path):
            flags = os.O_RDWR | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC
            return self._file(os.open(path, flags, _FILE_MODE), path)

    @override
    def create_unnamed(self, directory: str) -> OsFile:
        """Creates a file with O_TMPFILE, or a hidden temporary file if that is unsupported."""
        _check_marker(directory)
        check_pins(directory)
        with device_errors(directory):
            try:
                descriptor = os.open(directory, os.O_RDWR | os.O_TMPFILE | os.O_CLOEXEC, _FILE_MODE)
            except OSError as error:
                if error.errno not in _NO_TMPFILE:
                    raise
                return TemporaryFile(directory, _FILE_MODE, self._page_buffers, self._read_buffers)
            return self._file(descriptor, f"{directory}/(unnamed)")

    @override
    def supports_sparse_records(self, directory: str) -> bool:
        with closing(self.create_unnamed(directory)) as file:
            if isinstance(file, TemporaryFile):
                return False  # NFS and FUSE keep a deleted file linked while it is open.
            for offset in (2 * _HOLE_BYTES, 0):
                file.write_at(offset, [b"\x01" * _HOLE_BYTES])
            return not file.data_ranges(_HOLE_BYTES, 2 * _HOLE_BYTES)

    @override
    def open(self, path: str, *, writable: bool = False) -> OsFile:
        if writable:
            check_pins(path)
        with device_errors(path):
            flags = (os.O_RDWR if writable else os.O_RDONLY) | os.O_CLOEXEC
            return self._file(os.open(path, flags), path)

    def _file(self, descriptor: int, path: str) -> OsFile:
        return OsFile(descriptor, path, self._page_buffers, self._read_buffers)

    @override
    def make_directory(self, path: str) -> None:
        check_pins(path)
        directory = Path(path)
        for marker in _markers:
            if directory.is_relative_to(marker.parent) and not os.path.lexists(marker):
                raise DeviceError(f"cannot create {path} without {marker}. Is the disk mounted?")
        missing = []
        while not file_status.exists(directory):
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
        check_pins(parent)
        with device_errors(parent):
            for name in names:
                Path(parent, name).mkdir(_DIRECTORY_MODE, exist_ok=True)
        self.sync_directory(parent)

    @override
    def list_directory(self, path: str, layout: Layout | None = None) -> list[str]:
        check_pins(path)  # A listing removes abandoned temporary files.
        with device_errors(path):
            return sorted(list_and_clean(path, layout))

    @override
    def rename(self, source: str, target: str) -> None:
        check_pins(target)
        with device_errors(source):
            os.rename(source, target)

    @override
    def remove(self, path: str) -> None:
        check_pins(path)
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

    @override
    def file_system_of(self, path: str) -> str | None:
        try:
            return DiskTopology().space_of(os.stat(path).st_dev, os.path.realpath(path))
        except OSError:
            return None
