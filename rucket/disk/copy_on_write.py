"""Disables copy-on-write for the index on btrfs, like `chattr +C`. Source: ioctl_iflags(2).

SQLite maps the index's `-shm` file into memory, and even readers write to it. With copy-on-write,
such a write needs a new block, so a full disk would kill the process with SIGBUS.
"""

from __future__ import annotations

import fcntl
import os
from array import array
from contextlib import suppress
from typing import Final

_FS_IOC_GETFLAGS: Final = 0x80086601
_FS_IOC_SETFLAGS: Final = 0x40086602
_FS_NOCOW_FL: Final = 0x00800000


def disable_copy_on_write(index_path: str) -> None:
    """Marks the index's directory and `-shm` file. Does nothing on other file systems.

    This process must not have the index open, because closing a file releases SQLite's locks.
    """
    with suppress(OSError):
        directory = os.open(os.path.dirname(index_path), os.O_RDONLY | os.O_DIRECTORY)
        try:
            _set_flag(directory)  # New files inherit the flag.
            if _flags(directory) & _FS_NOCOW_FL:
                _convert_shared_memory(f"{index_path}-shm")
        finally:
            os.close(directory)


def _convert_shared_memory(path: str) -> None:
    """Marks a file that an earlier run left behind. Only an empty file accepts the flag."""
    with open(path, "r+b") as file:
        if not _flags(file.fileno()) & _FS_NOCOW_FL:
            # The lock proves that no connection is open, so SQLite would discard the contents too.
            fcntl.lockf(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
            file.truncate(0)
            _set_flag(file.fileno())


def _flags(descriptor: int) -> int:
    flags = array("I", [0, 0])
    fcntl.ioctl(descriptor, _FS_IOC_GETFLAGS, flags)
    return flags[0]


def _set_flag(descriptor: int) -> None:
    flags = _flags(descriptor)
    if not flags & _FS_NOCOW_FL:
        fcntl.ioctl(descriptor, _FS_IOC_SETFLAGS, array("I", [flags | _FS_NOCOW_FL, 0]))
