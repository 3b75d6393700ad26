"""State flags for failed and lost devices, shared by all processes of a node.

Each flag is a file, so a single `stat` call checks it.

::

    run/devices/N.failed        device N accepts no new blobs, but is still read
    run/devices/N.lost          device N could not be found
    run/devices/N.G.returned    device N has come back for the Gth time
    run/devices/N.G.failed      the flags of device N after that return
    run/devices/N.G.lost

The process that encounters the error sets the flag. No flag is removed while the server runs.
Instead, a return starts a new *generation* of flags. A process still finds the old flag before its
next write, and closes its files on the previous disk before it moves on to the new generation. No
process can therefore miss a return and write to a detached disk.

Flags need not survive a power failure, because the next start checks every device again.
"""

from __future__ import annotations

import contextlib
import enum
import logging
import posixpath
from typing import TYPE_CHECKING, Final

from rucket.model import layout
from rucket.model.errors import DeviceError, StorageFullError

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.ports.disk import Disk

_RETURNED: Final = "returned"

_logger = logging.getLogger(__name__)


@enum.unique
class DeviceFlag(enum.StrEnum):
    """The device flag types. The values are used as file name suffixes."""

    FAILED = "failed"
    LOST = "lost"


_CONSEQUENCES = {
    DeviceFlag.FAILED: (
        "the device accepts no writes until a restart or a new disk, but reads continue"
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
        self._local_flags: set[str] = set()
        self._generations: dict[int, int] = {}
        self._seen_lost: set[int] = set()
        self._subscribers: list[Callable[[int], None]] = []

    @property
    def directory(self) -> str:
        """The directory of the flag files."""
        return self._directory

    @property
    def return_count(self) -> int:
        """How many returns of devices this instance has seen. Does not block."""
        return sum(self._generations.copy().values())

    def on_return(self, subscriber: Callable[[int], None]) -> None:
        """Registers a function that receives the number of each device that comes back.

        The function runs before `has` reports the device as usable. It may run more than once.
        """
        self._subscribers.append(subscriber)

    def has(self, number: int, flag: DeviceFlag) -> bool:
        """Returns whether a device has a flag. Costs a single `stat` call if it has none."""
        known = generation = self._generations.get(number, 0)
        is_set = self._exists(self._path(number, generation, flag))
        while is_set and self._exists(self._path(number, generation + 1, _RETURNED)):
            generation += 1
            # Every generation that has ended has the flag LOST.
            is_set = self._exists(self._path(number, generation, DeviceFlag.LOST))
        if generation != known:
            for subscriber in self._subscribers:
                subscriber(number)
            self._generations[number] = max(generation, self._generations.get(number, 0))
            return self.has(number, flag)
        if flag is DeviceFlag.LOST:
            (self._seen_lost.add if is_set else self._seen_lost.discard)(number)
        return is_set

    def is_still_lost(self, number: int) -> bool:
        """Returns whether a device that this server process has seen as lost is still lost.

        This costs nothing for a healthy device. For offline tools the result is always False,
        because the flags of a stopped server are outdated.
        """
        is_suspect = number in self._seen_lost and not self._is_read_only
        return is_suspect and self.has(number, DeviceFlag.LOST)

    def record_return(self, number: int) -> None:
        """Ends the flags of a lost device for all processes.

        Raises:
            StorageFullError, DeviceError: The data directory cannot be written.
        """
        if self.has(number, DeviceFlag.LOST):
            generation = self._generations.get(number, 0)
            self._create(self._path(number, generation, DeviceFlag.LOST), "")
            self._create(self._path(number, generation + 1, _RETURNED), "")
            self.has(number, DeviceFlag.LOST)

    def _exists(self, path: str) -> bool:
        if path in self._local_flags:
            return True
        try:
            self._disk.modified_ms(path)
        except FileNotFoundError:
            return False
        return True

    def _create(self, path: str, content: str) -> bool:
        """Creates a file, and returns False if another process has already done so."""
        self._disk.make_directory(self._directory)
        with contextlib.closing(self._disk.create_unnamed(self._directory)) as file:
            try:
                file.write_at(0, [content.encode(errors="replace")])
                file.link(path)
            except FileExistsError:
                return False
        return True

    def set_flag(self, number: int, flag: DeviceFlag, device_path: str, reason: str) -> None:
        """Sets a flag on a device, and logs an error unless the flag was already set."""
        generation = self._generations.get(number, 0)
        # If the device has returned in the meantime, the error belongs to the previous disk.
        if self.has(number, flag) or generation != self._generations.get(number, 0):
            return
        path = self._path(number, generation, flag)
        self._local_flags.add(path)
        if flag is DeviceFlag.LOST:
            self._seen_lost.add(number)
        if self._is_read_only:
            return
        with contextlib.suppress(StorageFullError, DeviceError):
            if not self._create(path, reason):
                return
        _logger.error(
            "device %d (%s) is %s: %s; %s",
            number,
            device_path,
            flag.value,
            reason,
            _CONSEQUENCES[flag],
        )

    def withhold(self, number: int, device_path: str) -> None:
        """Makes a device count as lost until its blobs are known to belong to this cluster.

        Raises:
            StorageFullError, DeviceError: The data directory cannot be written.
        """
        self._create(self._path(number, 0, DeviceFlag.LOST), "not confirmed")
        _logger.info(
            "device %d (%s) is not used until this node has caught up with its cluster",
            number,
            device_path,
        )

    def clear_all(self) -> None:
        """Clears all flags. Called at server startup."""
        self._local_flags.clear()
        self._generations.clear()
        with contextlib.suppress(FileNotFoundError):
            for name in self._disk.list_directory(self._directory, layout.DEVICE_FLAGS):
                self._disk.remove(posixpath.join(self._directory, name))

    def _path(self, number: int, generation: int, suffix: str) -> str:
        infix = f".{generation}" if generation else ""
        return f"{self._directory}/{number}{infix}.{suffix}"
