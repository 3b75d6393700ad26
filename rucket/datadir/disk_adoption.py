"""Decides whether an empty directory may take the place of a lost disk.

An unmounted disk also leaves an empty directory, and filling that directory would fill the system
disk. The supervisor of a machine, the device monitor of a node and a node that has lost its data
directory all use this rule.
"""

from __future__ import annotations

import enum
import posixpath
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from rucket.model.errors import OperatingError

if TYPE_CHECKING:
    from rucket.ports.disk import Disk

CONFIRMATION_NAME: Final = "replace"
"""The file with which an operator confirms that an empty directory is on a new disk."""


class Adoption(enum.Enum):
    """What to do with an empty directory."""

    ADOPT = enum.auto()
    UNMOUNTED = enum.auto()
    UNCONFIRMED = enum.auto()


def judge_empty_directory(
    *, is_mounted_as_before: bool, is_mount_point: bool, lacks_mount: bool, is_confirmed: bool
) -> Adoption:
    """Returns whether the directory is on a new disk. No confirmation makes up for a missing mount.

    Args:
        is_mounted_as_before: whether the directory has the same path within its file system as the
            directory of the lost disk had. That path changes when a disk is unmounted, even in a
            container that sees only a bind mount.
        lacks_mount: whether fstab or a systemd unit declares a mount that is absent.
    """
    if lacks_mount or not (is_mounted_as_before or is_mount_point):
        return Adoption.UNMOUNTED
    return Adoption.ADOPT if is_mounted_as_before or is_confirmed else Adoption.UNCONFIRMED


def remove_confirmation(disk: Disk, directory: str) -> None:
    """Removes the confirmation from a directory that has been adopted, if it has one."""
    with suppress(FileNotFoundError, OperatingError):
        disk.remove(posixpath.join(directory, CONFIRMATION_NAME))
