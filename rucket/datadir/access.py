"""Checks that a data directory is usable, and locks it.

The lock is a flock(2) on ``DATA_DIR/LOCK``. The supervisor's child processes inherit the locked
file, so the lock is released only when the last process exits. The directory therefore stays locked
if the supervisor is killed while the node process is still waiting for the disk.
`rucket.daemon.children.stuck_readers` explains the exceptions.
"""

from __future__ import annotations

import errno
import fcntl
import os
import time
from typing import TYPE_CHECKING, Final

from rucket.datadir.data_directory import LOCK_NAME, DataDirectory
from rucket.datadir.declared_mounts import refuse_missing_mount
from rucket.datadir.ownership import warn_of_takeover
from rucket.disk import file_status
from rucket.disk.os_disk import OsDisk
from rucket.model.errors import (
    DataDirectoryError,
    DeviceError,
    StorageFullError,
)
from rucket.observe.log import get_logger
from rucket.store.blobs.device_records import DeviceUse
from rucket.store.blobs.devices.device_preparation import read_registry

if TYPE_CHECKING:
    from collections.abc import Sequence
    from pathlib import Path


# A killed server exits immediately unless it is blocked on its disk.
_PREDECESSOR_WAIT_S: Final = 5.0
_POLL_INTERVAL_S: Final = 0.05

_log = get_logger(__name__)


class DataDirectoryInUseError(DataDirectoryError):
    """A running server has locked the data directory."""


def prepare_data_directory(path: Path) -> int:
    """Creates the data directory if necessary and locks it.

    Returns:
        The descriptor that holds the lock.

    Raises:
        DataDirectoryError: the directory is unusable, or another server is using it.
    """
    warn_of_takeover(path)
    try:
        OsDisk().make_directory(str(path))
        descriptor = os.open(path / LOCK_NAME, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
    except (OSError, DeviceError, StorageFullError) as error:
        raise _unusable(path, error) from error
    try:
        _lock(descriptor, path)
        os.ftruncate(descriptor, 0)
        os.pwrite(descriptor, f"{os.getpid()}\n".encode(), 0)
    except BaseException:
        os.close(descriptor)
        raise
    return descriptor


def check_location(path: Path) -> None:
    """Checks that the data directory exists or could be created, without creating it.

    Raises:
        DataDirectoryError: the directory is unusable.
    """
    nearest = path
    while not os.path.lexists(nearest):
        nearest = nearest.parent
    reason = None if file_status.is_dir(nearest) else errno.ENOTDIR
    if reason is None and not os.access(nearest, os.W_OK | os.X_OK, effective_ids=True):
        reason = errno.EACCES
    if reason is not None:
        raise _unusable(path, f"{nearest}: {os.strerror(reason)}")


def check_mounts(data_dir: Path, devices: Sequence[str]) -> None:
    """Checks that the file systems for the data directory and any new devices are mounted.

    Only mounts declared in fstab or a systemd unit are checked. Devices that are already registered
    are skipped. If such a device is not mounted, it counts as lost, and the server still serves the
    blobs on the other devices.

    Raises:
        DataDirectoryError: a file system is not mounted, or the data directory is unusable.
        CorruptionError, UnknownFormatError: the device registry cannot be read.
    """
    disk = OsDisk()
    directory = DataDirectory(str(data_dir), disk)
    metadata_paths = [directory.root, directory.log, directory.index, directory.checkpoints]
    for path in metadata_paths if devices else [*metadata_paths, directory.devices.default_device]:
        refuse_missing_mount(disk, "storage.data_dir", path, os.path.realpath)
    check_location(data_dir)
    registry = read_registry(disk, directory.devices)
    known = {
        each.path
        for each in registry
        if each.device_id and (each.use is not DeviceUse.REMOVED or each.is_forgotten)
    }
    for path in devices:
        if path not in known:
            refuse_missing_mount(disk, "storage.devices", path, os.path.realpath)


def refuse_minio_data(path: Path) -> None:
    """Checks that a directory does not belong to MinIO, whose files Rucket cannot read.

    Raises:
        DataDirectoryError: the directory contains MinIO's metadata.
    """
    if os.path.lexists(path / ".minio.sys"):
        raise DataDirectoryError(
            f"{path} contains MinIO's data (.minio.sys), which Rucket cannot read. Nothing was "
            "changed. Start Rucket on an empty directory or a new volume, and copy the objects "
            "from a running MinIO server with `rucket import objects`"
        )


def is_in_use(path: Path) -> bool:
    """Whether a server holds the lock on a data directory. Does not create any files."""
    try:
        descriptor = os.open(path / LOCK_NAME, os.O_RDONLY | os.O_CLOEXEC)
    except OSError:
        return False
    try:
        fcntl.flock(descriptor, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except BlockingIOError:
        return True
    else:
        return False
    finally:
        os.close(descriptor)


def _unusable(path: Path, reason: object) -> DataDirectoryError:
    return DataDirectoryError(
        f"the data directory {path} can't be used: {reason}. Set storage.data_dir (-d) to a "
        "directory that this user can write to. If the directory belongs to another user, use "
        "`chown -R` to give it to the server's user"
    )


def _lock(descriptor: int, path: Path) -> None:
    for attempt in range(round(_PREDECESSOR_WAIT_S / _POLL_INTERVAL_S) + 1):
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            holder = os.pread(descriptor, 32, 0).decode(errors="replace").strip()
            if _is_alive(holder):
                raise DataDirectoryInUseError(
                    f"the data directory {path} is in use by another server (pid {holder}): stop "
                    "that server, or choose another storage.data_dir (-d)"
                ) from None
            if attempt == 0:
                _log.info("waiting for the previous server's processes to exit", pid=holder)
            time.sleep(_POLL_INTERVAL_S)
        else:
            return
    raise DataDirectoryError(
        f"the data directory {path} is still held by processes of a killed server. These "
        "processes are stuck in disk I/O: check the kernel log"
    )


def _is_alive(pid_text: str) -> bool:
    """Whether a process with this PID is running.

    A zombie does not count as running, because it has already released its files.
    """
    try:
        with open(f"/proc/{int(pid_text)}/stat", "rb") as file:  # noqa: PTH123 -- not a real file
            return file.read().rpartition(b")")[2].split()[0] != b"Z"
    except OSError, ValueError, IndexError:
        return False
