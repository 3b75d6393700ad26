"""Recognizes the mount points of unmounted disks before a new store is created in them.

A store has several directories because it has several disks. If those disks are not mounted, their
mount points are empty directories of one mount. This check needs no record of an earlier start, so
it also works in a new container.

The following directories pass although they share a disk:

- Docker volumes, because each volume is a mount.
- Directories that do not exist yet and have the same parent, because a mount point would exist.
- Directories on a disk that is mounted below ``/mnt`` or ``/media``, because that is a data disk.
"""

from __future__ import annotations

import os
import re
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Final

from rucket.datadir.declared_mounts import location_in_file_system, mount_point_of
from rucket.disk.os_disk import OsDisk
from rucket.model import layout
from rucket.model.errors import DataDirectoryError, DeviceError
from rucket.store.blobs.device_records import IDENTITY_NAME
from rucket.store.empty_directories import list_content

if TYPE_CHECKING:
    from collections.abc import Sequence

_DISK_MOUNT_POINT: Final = re.compile(r"(/@\w*|/root)?/(mnt|media)/.+")
"""The usual mount points of disks. The prefix is a btrfs subvolume with the root file system."""


def refuse_empty_mount_points(paths: Sequence[Path]) -> None:
    """Checks that the directories of a new store are not several empty mount points.

    Raises:
        DataDirectoryError: the store's disks are probably not mounted.
    """
    if any(os.path.lexists(path / IDENTITY_NAME) for path in paths):
        return  # A cluster node rejoins with its devices.
    points = dict.fromkeys(filter(None, map(_possible_mount_point, paths)))
    by_mount: dict[str, list[Path]] = {}
    for point in (each for each in points if points.keys().isdisjoint(each.parents)):
        if mount := _underlying_mount(point):
            by_mount.setdefault(mount, []).append(point)
    for shared in (each for each in by_mount.values() if len(each) > 1):
        raise DataDirectoryError(
            f"cannot create a new store, because {', '.join(map(str, shared))} are directories "
            "of one file system, like the mount points of disks that are not mounted. "
            "Nothing was changed. Mount the disks, and start again. To store everything on one "
            "disk, list only one directory. For a trial with several directories on one disk, set "
            "storage.assume_separate_disks, or RUCKET__STORAGE__ASSUME_SEPARATE_DISKS=true for "
            "every start"
        )


def _possible_mount_point(path: Path) -> Path | None:
    """Returns the directory if it exists, and otherwise its nearest ancestor if that is empty."""
    path = Path(os.path.realpath(path))
    nearest = next(each for each in (path, *path.parents) if os.path.lexists(each))
    if nearest == path:
        return path
    with suppress(FileNotFoundError, DeviceError):
        if not list_content(OsDisk(), str(nearest), layout.DEVICE):
            return nearest
    return None


def _underlying_mount(path: Path) -> str | None:
    """Returns the mount that a directory would fill, or None if that mount is a data disk."""
    disk = OsDisk()
    # A container keeps its bind mount of the host's /mnt/disk1 even if no disk is mounted there.
    if _DISK_MOUNT_POINT.fullmatch(location_in_file_system(disk, str(path))):
        return "/"
    mount = mount_point_of(disk, str(path), os.path.realpath)
    return None if _DISK_MOUNT_POINT.fullmatch(mount) else mount
