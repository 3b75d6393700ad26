"""Remembers, outside a store's disks, which of its directories were on a mounted disk.

If all disks are unmounted, nothing in their empty mount points distinguishes them from the
directories of a first start. Each start therefore records the mounts in the user's state directory,
or in ``/var/tmp`` if the user has none. A record matters only while its mount is absent, so a store
can be erased and created again, and a disk can be replaced.
"""

from __future__ import annotations

import hashlib
import os
import stat
from contextlib import suppress
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Final

from rucket.datadir.declared_mounts import location_in_file_system, mount_point_of
from rucket.datadir.disk_adoption import CONFIRMATION_NAME
from rucket.disk.os_disk import OsDisk
from rucket.model.errors import DataDirectoryError, OperatingError
from rucket.observe.log import get_logger
from rucket.store.small_documents import DocumentFormat

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

MOUNT_FORMAT_VERSION: Final = 1

_FALLBACK: Final = Path("/var/tmp")  # noqa: S108 -- the owner and the mode are checked
_NO_DISKS: Final = frozenset({"/", "/tmp", "/var/tmp", "/dev/shm", "/run"})  # noqa: S108 -- compared, not used

_log = get_logger(__name__)


@dataclass(frozen=True, slots=True)
class _Mount:
    """How a directory of a store was mounted.

    Attributes:
        is_whole: whether the mount showed a whole file system. If the host unmounts that file
            system, a container's bind mount remains, but shows a directory of another file system.
    """

    path: str
    store_id: str
    mount_point: str
    is_whole: bool


_FORMAT: Final = DocumentFormat[_Mount](
    MOUNT_FORMAT_VERSION,
    "content",
    asdict,
    lambda it: _Mount(
        str(it["path"]), str(it["store_id"]), str(it["mount_point"]), bool(it["is_whole"])
    ),
)


def remember_mounts(paths: Iterable[Path], store_id: str) -> None:
    """Records how the directories of a store are mounted. A failure does not prevent the start."""
    for path in paths:
        mount = _mount_of(path, store_id)
        known = dict(_records(path))
        for file in (each for each in known if known[each] != mount):
            with suppress(OSError, OperatingError):
                _FORMAT.write(OsDisk(), str(file), mount)
        if mount.mount_point in _NO_DISKS or known:
            continue
        if not any(_save(file, mount) for file in _files(path)):
            _log.info(
                "cannot record the mount, so a start without this disk would create an empty "
                "store. Set XDG_STATE_HOME to a writable directory on another disk",
                path=str(path),
            )


def refuse_forgotten_mounts(paths: Iterable[Path], store_id: str = "") -> None:
    """Checks that no directory is the empty mount point of another store's disk.

    Args:
        store_id: the store that the directories hold now, if any.

    Raises:
        DataDirectoryError: a disk is not mounted.
    """
    for path in paths:
        for file, known in _records(path):
            if known.store_id != store_id and _is_unmounted(known, path):
                raise DataDirectoryError(
                    f"{path} held a store on a disk that was mounted at {known.mount_point}, but "
                    "that disk is not mounted now. Nothing was changed. Mount the store's disks, "
                    f"and start again. To use the directory without that disk, delete {file}"
                )


def _is_unmounted(known: _Mount, path: Path) -> bool:
    if known.mount_point in _NO_DISKS:
        return False
    current = _mount_of(path, "")
    if current.mount_point != known.mount_point:
        return not Path(current.mount_point).is_relative_to(known.mount_point)
    is_confirmed = os.path.lexists(path / CONFIRMATION_NAME)
    return known.is_whole and not (current.is_whole or is_confirmed)


def _mount_of(path: Path, store_id: str) -> _Mount:
    disk = OsDisk()
    point = mount_point_of(disk, str(path), os.path.realpath)
    return _Mount(str(path), store_id, point, location_in_file_system(disk, point) == "/")


def _files(path: Path) -> list[Path]:
    """Returns the possible locations of a directory's record, in the order of preference."""
    home = os.environ.get("XDG_STATE_HOME") or os.path.expanduser("~/.local/state")  # noqa: PTH111 -- the user may have no home
    name = f"{hashlib.sha256(os.fsencode(path)).hexdigest()[:32]}.json"
    directories = Path(home, "rucket-mounts"), _FALLBACK / f"rucket-mounts-{os.geteuid()}"
    return [each / name for each in directories if each.is_absolute()]


def _records(path: Path) -> Iterator[tuple[Path, _Mount]]:
    for file in _files(path):
        with suppress(OSError, OperatingError):
            if _is_private(file.parent):
                yield file, _FORMAT.read(OsDisk(), str(file))


def _save(file: Path, mount: _Mount) -> bool:
    disk = OsDisk()
    with suppress(OSError, OperatingError):
        if Path(os.path.realpath(file)).is_relative_to(mount.mount_point):
            return False  # The record would disappear with the disk.
        disk.make_directory(str(file.parent))
        if _is_private(file.parent):
            _FORMAT.write(disk, str(file), mount)
            return True
    return False


def _is_private(directory: Path) -> bool:
    """Returns whether no other user can have put a record or a link into the directory."""
    status = directory.lstat()
    is_own = stat.S_ISDIR(status.st_mode) and status.st_uid == os.geteuid()
    return is_own and not status.st_mode & (stat.S_IWGRP | stat.S_IWOTH)
