"""The directory in which a backup or a restore keeps its temporary files."""

from __future__ import annotations

import posixpath
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import TYPE_CHECKING, Final

from rucket.datadir.gc_lock import LOCK, locked_for_backup
from rucket.disk import file_status
from rucket.disk.os_disk import OsDisk
from rucket.model import layout
from rucket.model.errors import BackupTargetError, DeviceError, StorageFullError

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket.config.settings import Settings
    from rucket.ports.disk import Disk

_SCRATCH: Final = "run/backup"


@contextmanager
def scratch_directory(settings: Settings, disk: Disk) -> Iterator[str]:
    """Locks and yields an empty scratch directory for the rows of a backup or restore."""
    directory = posixpath.join(str(settings.storage.data_dir), _SCRATCH)
    disk.make_directory(directory)
    busy_error = BackupTargetError(
        "another backup or restore is running on this node: wait for it to finish"
    )
    with locked_for_backup(directory, busy_error, disk):
        _clear_directory(disk, directory)
        try:
            yield directory
        finally:
            with suppress(FileNotFoundError, DeviceError):  # The result outlasts this node's disk.
                _clear_directory(disk, directory)


def clear_scratch(settings: Settings) -> None:
    """Removes the temporary files left on this node by a killed backup or restore."""
    directory = posixpath.join(str(settings.storage.data_dir), _SCRATCH)
    if file_status.is_dir(Path(directory)):
        with (
            suppress(BackupTargetError, DeviceError, StorageFullError),
            scratch_directory(settings, OsDisk()),
        ):
            pass


def _clear_directory(disk: Disk, directory: str) -> None:
    for name in disk.list_directory(directory, layout.BACKUP_SCRATCH):
        if name != LOCK:
            with suppress(FileNotFoundError):
                disk.remove(posixpath.join(directory, name))
