"""Finds files that belong to another user, which usually remain from a run as root.

A store can have millions of blob files, so the check at startup is limited. It proceeds from the
top of each directory tree, and stops early only in a large tree. A server that root runs on another
user's directory therefore leaves the marker ``used-by-root`` at the top of each device.

A file that the check has missed raises `FilePermissionError` when it is used.
"""

from __future__ import annotations

import logging
import os
import posixpath
import stat
from collections import deque
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Final

from rucket.datadir.data_directory import LOCK_NAME, DataDirectory
from rucket.datadir.declared_mounts import missing_mount
from rucket.disk.os_disk import OsDisk
from rucket.disk.temporary_files import kind_of
from rucket.model import layout
from rucket.model.errors import CHOWN_ADVICE, DataDirectoryError, OperatingError
from rucket.runtime.system import SystemClock
from rucket.store.blobs.device_records import IDENTITY_NAME, DeviceUse
from rucket.store.blobs.devices.device_preparation import read_registry

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

ROOT_MARKER: Final = "used-by-root"
ENTRY_COUNT_MIN: Final = 2000
"""The number of entries in each tree that are checked however long it takes."""
DURATION_S_MAX: Final = 0.5

_CHANGED_IN_PLACE: Final = (
    *(LOCK_NAME, "registry.lock", ".wal", ".db", ".db-wal", ".db-shm"),
    *(".seg", ".mirror", ".v1"),
)
"""The name endings of the files that Rucket must be able to write. It only reads or replaces other
files."""

_logger = logging.getLogger(__name__)


def check_ownership(data_dir: Path, devices: Sequence[str] = ()) -> None:
    """Checks that this user can use Rucket's files in a data directory and on its devices.

    Args:
        devices: the configured devices. The registered devices are always checked.

    Raises:
        DataDirectoryError: the user lacks access.
    """
    deadline_s = SystemClock().monotonic_s() + DURATION_S_MAX
    _check_tree(str(data_dir), layout.DATA_DIRECTORY, deadline_s)
    for path in dict.fromkeys((*_registered_devices(data_dir), *devices)):
        if _is_present(path):
            _check_tree(path, layout.DEVICE, deadline_s)


def warn_of_takeover(data_dir: Path) -> None:
    """Logs a warning if root is about to write to the data directory of another user."""
    if owner_id := _displaced_owner(data_dir):
        _logger.warning(
            "running as root on the data directory %s, which belongs to user %d. That user will "
            "be unable to use the files that root creates. Before you run Rucket as that user "
            "again, run `chown -R %d` on the data directory and on every device",
            data_dir,
            owner_id,
            owner_id,
        )


def mark_takeover(data_dir: Path) -> None:
    """Marks the devices if root runs the server of another user. Otherwise, removes the markers."""
    disk, is_takeover = OsDisk(), bool(_displaced_owner(data_dir))
    for device in filter(_is_present, _registered_devices(data_dir)):
        path = posixpath.join(device, ROOT_MARKER)
        with suppress(FileNotFoundError, OperatingError):
            disk.remove(path)
        if is_takeover:
            with suppress(OSError, OperatingError):  # A full or failed device gets no blobs either.
                disk.create(path).close()
                disk.sync_directory(device)


def _displaced_owner(data_dir: Path) -> int:
    """Returns the directory's user if this process runs as root, and otherwise 0.

    The lock file is never replaced, so it belongs to the user who first ran the server.
    """
    if os.geteuid() == 0:
        for path in (data_dir / LOCK_NAME, data_dir):
            with suppress(OSError):
                return path.stat().st_uid
    return 0


def _registered_devices(data_dir: Path) -> list[str]:
    disk = OsDisk()
    try:
        registry = read_registry(disk, DataDirectory(str(data_dir), disk).devices)
    except OperatingError:
        return []  # The check of the devices reports this error.
    return [each.path for each in registry if each.use is not DeviceUse.REMOVED]


def _is_present(device: str) -> bool:
    """Whether a directory may be a device, and is not merely the mount point of a missing disk."""
    try:
        os.lstat(posixpath.join(device, IDENTITY_NAME))
    except PermissionError:
        return missing_mount(OsDisk(), device, os.path.realpath) is None
    except OSError:
        return False
    return True


def _check_tree(root: str, names: layout.Layout, deadline_s: float) -> None:
    for count, (path, mode) in enumerate(_walk(root, names)):
        if count >= ENTRY_COUNT_MIN and SystemClock().monotonic_s() > deadline_s:
            return
        if not os.access(path, mode, effective_ids=True) and _is_forbidden(path, mode):
            if mode & os.W_OK:
                raise DataDirectoryError(f"the current user cannot write to {path}. {CHOWN_ADVICE}")
            raise DataDirectoryError(f"the current user cannot read {path}. {CHOWN_ADVICE}")


def _walk(root: str, names: layout.Layout) -> Iterator[tuple[str, int]]:
    """Yields Rucket's entries in breadth-first order, each with the access that Rucket needs."""
    directory_mode = os.R_OK | os.W_OK | os.X_OK
    yield root, directory_mode
    queue = deque([(root, names)])
    while queue:
        directory, names = queue.popleft()
        with suppress(OSError), os.scandir(directory) as entries:
            for entry in entries:
                if not names.owns(entry.name, kind_of(entry)):
                    continue
                path, inner = os.path.normpath(entry.path), names.subdirectory(entry.name)
                if inner is None:
                    yield path, os.R_OK | (os.W_OK if path.endswith(_CHANGED_IN_PLACE) else 0)
                elif inner is not layout.DEVICE:  # Device 0 is checked with the other devices.
                    yield path, directory_mode
                    queue.append((path, inner))


def _is_forbidden(path: str, mode: int) -> bool:
    """Whether access fails because of permissions, and not because of a faulty or missing disk."""
    try:
        status = Path(path).stat()
        if not os.access(path, mode & ~os.W_OK, effective_ids=True):
            return True
        is_immutable = os.geteuid() in (0, status.st_uid) and status.st_mode & stat.S_IWUSR
        return not (is_immutable or os.statvfs(path).f_flag & os.ST_RDONLY)
    except OSError as error:
        return isinstance(error, PermissionError)
