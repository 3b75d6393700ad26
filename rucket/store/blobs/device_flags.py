"""State flags for failed and lost devices, shared by all processes of a node.

Each flag is a file, so a single `stat` call checks it.

::

    run/devices/N.failed    device N accepts no new blobs, but is still read
    run/devices/N.lost      device N could not be found

The process that encounters the error sets the flag. The flag remains until the next server start,
which checks the device again. Flags need not survive a power failure, because a restart follows.
"""

from __future__ import annotations

import contextlib
import enum
import logging
import posixpath
from typing import TYPE_CHECKING

from rucket.model import layout
from rucket.model.errors import DeviceError, StorageFullError

if TYPE_CHECKING:
    from rucket.ports.disk import Disk

_logger = logging.getLogger(__name__)


@enum.unique
class DeviceFlag(enum.StrEnum):
    """The device flag types. The values are used as file name suffixes."""

    FAILED = "failed"
    LOST = "lost"


_CONSEQUENCES = {
    DeviceFlag.FAILED: (
        "the device accepts no writes until the server is restarted, but reads continue"
    ),
    DeviceFlag.LOST: "the device cannot be read or written, but the other devices keep working",
}


class DeviceFlags:
    """The device flags of a node. All calls block.

    Args:
        directory: Directory of the flag files, created on demand.
        is_read_only: If true, no files are written and new flags are visible only to this instance.
    """

    def __init__(self, disk: Disk, directory: str, *, is_read_only: bool = False) -> None:
        self._disk = disk
        self._is_read_only = is_read_only
        self._directory = directory
        # If the flag file cannot be written, at least this process still honours the flag.
        self._local_flags: set[tuple[int, DeviceFlag]] = set()

    def has(self, number: int, flag: DeviceFlag) -> bool:
        """Returns whether a device has a flag. Costs at most a single `stat` call."""
        if (number, flag) in self._local_flags:
            return True
        try:
            self._disk.modified_ms(self._path(number, flag))
        except FileNotFoundError:
            return False
        return True

    def set_flag(self, number: int, flag: DeviceFlag, device_path: str, reason: str) -> None:
        """Sets a flag on a device, and logs an error unless the flag was already set."""
        if self.has(number, flag):
            return
        self._local_flags.add((number, flag))
        if self._is_read_only:
            return
        with contextlib.suppress(StorageFullError, DeviceError):
            self._disk.make_directory(self._directory)
            file = self._disk.create_unnamed(self._directory)
            try:
                file.write_at(0, [reason.encode(errors="replace")])
                file.link(self._path(number, flag))
            except FileExistsError:
                return  # Another process set the same flag concurrently.
            finally:
                file.close()
        _logger.error(
            "device %d (%s) is %s: %s; %s",
            number,
            device_path,
            flag.value,
            reason,
            _CONSEQUENCES[flag],
        )

    def clear_all(self) -> None:
        """Clears all flags. Called at server startup."""
        self._local_flags.clear()
        with contextlib.suppress(FileNotFoundError):
            for name in self._disk.list_directory(self._directory, layout.DEVICE_FLAGS):
                self._disk.remove(posixpath.join(self._directory, name))

    def _path(self, number: int, flag: DeviceFlag) -> str:
        return f"{self._directory}/{number}.{flag.value}"
