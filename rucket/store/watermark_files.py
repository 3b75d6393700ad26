"""Files in which each process publishes its garbage collection watermark.

::

    run/leases/NAME    `oldest_hlc` (u64), publication count (u64), crc over both (u32)
                       `hlc` (u64), number of pinned blobs (u32), crc over the IDs and both (u32)
                       the IDs of the pinned blobs

The fields are those of `rucket.model.watermark`. The first line alone protects every read, so it
applies whenever the rest is missing or is being rewritten.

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
from rucket.model.errors import DeviceError, OperatingError, StorageFullError
from rucket.model.names import ID_SIZE_BYTES
from rucket.model.watermark import Watermark, combine_watermarks, split_blob_ids
from rucket.store.small_documents import list_directory_or_empty

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.model.names import BlobId
    from rucket.ports.clock import Clock
    from rucket.ports.disk import Disk, File

_WATERMARK: Final = struct.Struct("<QQ")
_CRC: Final = struct.Struct("<I")
_PINS: Final = struct.Struct("<QI")
WATERMARK_HEADER_SIZE_BYTES: Final = _WATERMARK.size + _CRC.size
_IDS_OFFSET: Final = WATERMARK_HEADER_SIZE_BYTES + _PINS.size + _CRC.size

_logger = logging.getLogger(__name__)


def encode_watermark(watermark_hlc: int, publication: int) -> bytes:
    """Encodes the first three fields of a watermark file."""
    content = _WATERMARK.pack(watermark_hlc, publication)
    return content + _CRC.pack(crc32c(content))


def decode_watermark(data: bytes) -> tuple[int, int] | None:
    """Decodes the watermark and publication count. Returns None for a torn or invalid file."""
    content = data[: _WATERMARK.size]
    if data[_WATERMARK.size :] != _CRC.pack(crc32c(content)):
        return None
    watermark_hlc, publication = _WATERMARK.unpack(content)
    return watermark_hlc, publication


def _encode_pins(hlc: int, count: int, ids_crc: int) -> bytes:
    content = _PINS.pack(hlc, count)
    return content + _CRC.pack(crc32c(content, ids_crc))


def _read_pins(file: File, fields: bytes, oldest_hlc: int) -> Watermark:
    """Reads the pinned blobs, given the bytes between the header and the IDs."""
    if len(fields) == _PINS.size + _CRC.size:
        hlc, count = _PINS.unpack_from(fields)
        size_bytes = min(count * ID_SIZE_BYTES, file.size_bytes()) if count else 0
        ids = file.read_at(_IDS_OFFSET, size_bytes) if count else b""
        if fields == _encode_pins(hlc, len(ids) // ID_SIZE_BYTES, crc32c(ids)):
            return Watermark(hlc, oldest_hlc, split_blob_ids(ids))
    return Watermark.at(oldest_hlc)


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
        self._written_ids: tuple[BlobId, ...] = ()
        self._ids_crc = crc32c(b"")

    def publish(self, watermark: Watermark) -> None:
        """See `WatermarkPublisher.publish`."""
        if self._file is None:
            self._file = self._create(self._encode(Watermark.at(watermark.oldest_hlc)))
        if watermark.pinned != self._written_ids:
            ids = b"".join(watermark.pinned)
            self._written_ids, self._ids_crc = (), crc32c(b"")
            try:
                if ids:
                    self._file.write_at(_IDS_OFFSET, [ids])
            except StorageFullError:
                # The timestamps need no new space, and garbage collection must continue.
                watermark = Watermark.at(watermark.oldest_hlc)
            else:
                self._written_ids, self._ids_crc = watermark.pinned, crc32c(ids)
        self._file.write_at(0, [self._encode(watermark)])

    def _encode(self, watermark: Watermark) -> bytes:
        """Encodes the fields before the IDs, which must already be in the file."""
        self._publication += 1
        pins = _encode_pins(watermark.hlc, len(watermark.pinned), self._ids_crc)
        return encode_watermark(watermark.oldest_hlc, self._publication) + pins

    def _create(self, content: bytes) -> File:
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
        return file

    def close(self) -> None:
        """Removes the watermark file. Idempotent."""
        if self._file is not None:
            with contextlib.suppress(FileNotFoundError, DeviceError):
                self._disk.remove(f"{self._directory}/{self._name}")
            self._file.close()
            self._file = None
            self._written_ids, self._ids_crc = (), crc32c(b"")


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
    """The last observed publication in a watermark file, and when it was first observed."""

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

    def lowest_watermark(self) -> Watermark | None:
        """Returns the combined watermark of all processes, or None if none is published.

        Raises:
            DeviceError: The watermark files cannot be read.
        """
        names = list_directory_or_empty(self._disk, self._directory, layout.WATERMARKS)
        self._observations = {
            name: observation for name, observation in self._observations.items() if name in names
        }
        return combine_watermarks(map(self._watermark_of, names))

    def _watermark_of(self, name: str) -> Watermark | None:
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
            data = file.read_at(0, _IDS_OFFSET)
            header = decode_watermark(data[:WATERMARK_HEADER_SIZE_BYTES])
            if header is None:
                # The file is being written. Remove nothing until the next check.
                return Watermark.at(0)
            oldest_hlc, publication = header
            if not self._is_responsive(name, publication):
                return None
            return _read_pins(file, data[WATERMARK_HEADER_SIZE_BYTES:], oldest_hlc)
        finally:
            file.close()

    def _is_responsive(self, name: str, publication: int) -> bool:
        now_s = self._clock.monotonic_s()
        observation = self._observations.get(name)
        if observation is None or observation.publication != publication:
            self._observations[name] = _Observation(publication, now_s)
            return True
        if min(now_s - observation.since_s, self._awake_s()) < self._timeout_s:
            return True
        if not observation.is_reported:
            observation.is_reported = True
            _logger.error(
                "process %s is running but has been unresponsive for %.0f s. Garbage collection "
                "no longer waits for it, so its long-running reads may fail",
                name,
                self._timeout_s,
            )
        return False
