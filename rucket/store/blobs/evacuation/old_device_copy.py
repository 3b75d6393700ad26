"""Copies a cluster node's blobs from a disk that has been replaced. That disk is never written.

The blobs of an old device count as stored on the node, so repair does not rebuild them, and the
redundancy does not drop while they are copied. Only the index decides which blobs exist. An old
device therefore cannot revive an object, and the device of another cluster contributes nothing.

A blob that cannot be read is left to repair, which rebuilds it once the old device is detached.
"""

from __future__ import annotations

import logging
from contextlib import closing
from itertools import islice
from typing import TYPE_CHECKING, Final

from rucket.model.errors import CorruptionError, DeviceError
from rucket.store.blobs.blob_ids import is_packed
from rucket.store.blobs.evacuation.draining import CHUNK_SIZE_BYTES
from rucket.store.blobs.passes import PassRunner

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence

    from rucket.model.names import BlobId
    from rucket.ports.blobs import BlobReader
    from rucket.store.blobs.devices.blob_device import BlobDevice
    from rucket.store.blobs.node_blobs import NodeBlobs

_IDS_PER_PAGE: Final = 500
_OPEN_COST_BYTES: Final = 4096
_BATCH_SIZE_BYTES: Final = 4 * 1024 * 1024

_logger = logging.getLogger(__name__)


class _UnreadableError(Exception):
    """The old device cannot supply a blob."""


class OldDeviceCopy:
    """Copies the blobs of an old device in bounded steps. Blocking and not thread-safe.

    Args:
        select: Returns those files of referenced blobs that this node should hold.
        is_current: Returns whether the index and the placement are up to date.

    Attributes:
        is_complete: Whether a whole pass has ended.
    """

    def __init__(
        self,
        device: BlobDevice,
        node_blobs: NodeBlobs,
        select: Callable[[Sequence[BlobId]], Sequence[BlobId]],
        is_current: Callable[[], bool],
    ) -> None:
        self.is_complete = False
        self._device = device
        self._node_blobs = node_blobs
        self._select = select
        self._is_current = is_current
        self._has_postponed = False
        self._passes = PassRunner(self._pass)

    def step(self) -> int:
        """Performs a bounded amount of work, and returns its cost, or 0 if there is no work.

        Raises:
            StorageFullError, DeviceError: The old device cannot be listed, or the node's devices
                do not accept a blob. The next step starts a new pass.
        """
        return self._passes.step() if not self.is_complete and self._is_current() else 0

    def _pass(self) -> Iterator[int]:
        self._has_postponed = False
        listing, unreadable_count = self._device.blobs.walk_ids(None), 0
        while page := [file_id for file_id, _ in islice(listing, _IDS_PER_PAGE)]:
            batch: list[tuple[BlobId, bytes]] = []
            for file_id in self._select(page):
                yield _OPEN_COST_BYTES
                try:
                    yield from self._copy(file_id, batch)
                except _UnreadableError:
                    unreadable_count += 1
                if sum(len(data) for _, data in batch) >= _BATCH_SIZE_BYTES:
                    self._store(batch)
                    batch = []
            self._store(batch)
            yield _OPEN_COST_BYTES
        if self._has_postponed:
            return
        self._node_blobs.require_present(self._device.number)
        self.is_complete = True
        _logger.warning(
            "the old device %s has been copied, except for %d unreadable blobs. Keep its disk "
            "until the store is healthy without it",
            self._device.path,
            unreadable_count,
        )

    def _store(self, batch: Sequence[tuple[BlobId, bytes]]) -> None:
        replicas = dict(batch)
        with self._node_blobs.own(list(replicas)) as owned:
            self._node_blobs.store_replicas([(each, replicas[each]) for each in owned])
        self._has_postponed |= len(owned) < len(replicas)

    def _copy(self, file_id: BlobId, batch: list[tuple[BlobId, bytes]]) -> Iterator[int]:
        """Copies a file, or adds it to `batch` if it is small."""
        if self._node_blobs.is_on_other_device(file_id, self._device.number):
            return
        try:
            reader = self._device.blobs.open(file_id)
        except (CorruptionError, DeviceError, FileNotFoundError) as error:
            raise _UnreadableError from error
        with closing(reader):
            if is_packed(file_id) and reader.size_bytes <= CHUNK_SIZE_BYTES:
                batch.append((file_id, _read_chunk(reader, 0)))
                yield 2 * reader.size_bytes
                return
            writer = self._node_blobs.create_replica(file_id, reader.size_bytes)
            try:
                for offset in range(0, reader.size_bytes, CHUNK_SIZE_BYTES):
                    writer.write(chunk := _read_chunk(reader, offset))
                    yield 2 * len(chunk)
                with self._node_blobs.own([file_id]) as owned:
                    if not owned:
                        self._has_postponed = True
                    elif not self._node_blobs.is_on_other_device(file_id, self._device.number):
                        writer.finish()
            finally:
                writer.abort()  # This does nothing to a finished blob.


def _read_chunk(reader: BlobReader, offset: int) -> bytes:
    try:
        return reader.read(offset, min(CHUNK_SIZE_BYTES, reader.size_bytes - offset))
    except (CorruptionError, DeviceError) as error:
        raise _UnreadableError from error
