"""Files in which each process publishes its garbage collection watermark.

::

    run/leases/NAME    watermark (HLC, u64), publication count (u64), crc over both (u32)

Each process holds a lock on its own file. The kernel releases the lock when the process exits for
any reason, and an unlocked file is ignored. A file is locked before it is linked, so a new
watermark is never ignored.
"""

from __future__ import annotations

import contextlib
import logging
import math
import struct
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from rucket.model import layout
from rucket.model.encoding.crc32c import crc32c
from rucket.model.errors import DeviceError, OperatingError
from rucket.store.small_documents import list_directory_or_empty

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.ports.clock import Clock
    from rucket.ports.disk import Disk, File

_WATERMARK: Final = struct.Struct("<QQ")
_CRC: Final = struct.Struct("<I")
WATERMARK_FILE_SIZE_BYTES: Final = _WATERMARK.size + _CRC.size

_logger = logging.getLogger(__name__)


def encode_watermark(watermark_hlc: int, publication: int) -> bytes:
    """Encodes the contents of a watermark file."""
    content = _WATERMARK.pack(watermark_hlc, publication)
    return content + _CRC.pack(crc32c(content))


def decode_watermark(data: bytes) -> tuple[int, int] | None:
    """Decodes the watermark and publication count. Returns None for a torn or invalid file."""
    content = data[: _WATERMARK.size]
    if len(data) != WATERMARK_FILE_SIZE_BYTES or _CRC.unpack_from(data, _WATERMARK.size)[
        0
    ] != crc32c(content):
        return None
    watermark_hlc, publication = _WATERMARK.unpack(content)
    return watermark_hlc, publication


class WatermarkFile:
    """The `WatermarkPublisher` of a process. Blocking and not thread-safe.

    Args:
        directory: The directory of all watermark files, created on demand.
        name: A file name that no process has used before.
    """

    def __init__(self, disk: Disk, directory: str, name: str) -> None:
        assert layout.WATERMARKS.has_file(name), "garbage collection would miss this watermark"
        self._disk = disk
        self._directory = directory
        self._name = name
        self._file: File | None = None
        self._publication = 0

    def publish(self, watermark_hlc: int) -> None:
        """See `WatermarkPublisher.publish`."""
        self._publication += 1
        content = encode_watermark(watermark_hlc, self._publication)
        if self._file is not None:
            self._file.write_at(0, [content])
            return
        self._disk.make_directory(self._directory)
        file = self._disk.create_unnamed(self._directory)
        try:
            is_locked = file.try_lock()
            assert is_locked, "a newly created watermark file cannot already be locked"
            file.write_at(0, [content])
            file.link(f"{self._directory}/{self._name}")
        except BaseException:
            file.close()
            raise
        self._file = file

    def close(self) -> None:
        """Removes the watermark file. Idempotent."""
        if self._file is not None:
            with contextlib.suppress(FileNotFoundError, DeviceError):
                self._disk.remove(f"{self._directory}/{self._name}")
            self._file.close()
            self._file = None


def remove_gateway_watermarks(disk: Disk, directory: str) -> None:
    """Removes the files of all gateways, which must all be dead. This call blocks.

    A killed gateway keeps its lock while one of its threads waits for a disk. If a file cannot be
    removed, its watermark expires instead.
    """
    with contextlib.suppress(OSError, OperatingError):
        for name in list_directory_or_empty(disk, directory, layout.WATERMARKS):
            if name.startswith("gateway-"):
                disk.remove(f"{directory}/{name}")


@dataclass(slots=True)
class _Observation:
    """The last observed contents of a watermark file, and when they were first observed."""

    watermark_hlc: int
    publication: int
    since_s: float
    is_reported: bool = False


class WatermarkFiles:
    """Reads all watermark files of a node. All calls block.

    Args:
        timeout_s: A process that has published nothing for this long is ignored.
        awake_s: Returns the time since the server was last idle. The processes of an idle
            server need not publish, so only this time counts toward the timeout.
    """

    def __init__(
        self,
        disk: Disk,
        directory: str,
        clock: Clock,
        timeout_s: float,
        awake_s: Callable[[], float] = lambda: math.inf,
    ) -> None:
        self._awake_s = awake_s
        self._disk = disk
        self._directory = directory
        self._clock = clock
        self._timeout_s = timeout_s
        self._observations: dict[str, _Observation] = {}

    def lowest_watermark_hlc(self) -> int | None:
        """Returns the lowest watermark of all processes, or None if none is published.

        Raises:
            DeviceError: The watermark files cannot be read.
        """
        names = list_directory_or_empty(self._disk, self._directory, layout.WATERMARKS)
        self._observations = {
            name: observation for name, observation in self._observations.items() if name in names
        }
        watermarks = [
            watermark for name in names if (watermark := self._watermark_of(name)) is not None
        ]
        return min(watermarks, default=None)

    def _watermark_of(self, name: str) -> int | None:
        path = f"{self._directory}/{name}"
        try:
            file = self._disk.open(path)
        except FileNotFoundError:
            return None  # The process has just removed its file.
        try:
            if file.try_lock():
                with contextlib.suppress(FileNotFoundError):
                    self._disk.remove(path)
                return None
            decoded = decode_watermark(file.read_at(0, WATERMARK_FILE_SIZE_BYTES))
        finally:
            file.close()
        if decoded is None:
            return 0  # The file is being written. Remove nothing until the next check.
        return self._watermark_unless_unresponsive(name, *decoded)

    def _watermark_unless_unresponsive(
        self, name: str, watermark_hlc: int, publication: int
    ) -> int | None:
        now_s = self._clock.monotonic_s()
        observation = self._observations.get(name)
        if observation is None or observation.publication != publication:
            self._observations[name] = _Observation(watermark_hlc, publication, now_s)
            return watermark_hlc
        if min(now_s - observation.since_s, self._awake_s()) < self._timeout_s:
            return watermark_hlc
        if not observation.is_reported:
            observation.is_reported = True
            _logger.error(
                "process %s is running but has been unresponsive for %.0f s. Garbage collection "
                "no longer waits for it, so its long-running reads may fail",
                name,
                self._timeout_s,
            )
        return None
