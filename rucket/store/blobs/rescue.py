"""Copies the readable blobs off a read-only device, so that the device can be removed.

For each referenced blob that the device should have:

1. Skip the blob if another device has an intact copy.
2. Copy the blob, verifying each block, then link and sync the copy. Log and skip unreadable blobs.
3. Remove the copy if the blob is no longer referenced.

Nothing is deleted from the source device, which may refuse deletes, and clients continue to read
from it. Because the device's contents do not change, each blob needs to be checked only once per
server run. Deleted blobs are not copied, even if the device still has them. A crash at any step is
safe.
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final

from rucket import removal
from rucket.model.errors import CorruptionError, DeviceError
from rucket.model.names import BlobId
from rucket.store.blobs.blob_ids import BlobKind
from rucket.store.blobs.draining import CHUNK_SIZE_BYTES, copy_blob
from rucket.store.blobs.passes import BYTES_PER_STEP

if TYPE_CHECKING:
    from collections.abc import Callable, Generator, Iterator

    from rucket.observe.device_metrics import DeviceDrainMetrics
    from rucket.ports.blobs import BlobReader
    from rucket.store.blobs.device_blobs import DeviceBlobs
    from rucket.store.blobs.node_blobs import NodeBlobs

    BlobsByPrefix = Callable[[bytes], Iterator[bytes]]
    """Returns the referenced blob IDs that start with a prefix."""

_CHECK_COST_BYTES: Final = 64 * 1024

_logger = logging.getLogger(__name__)


class DeviceRescue:
    """Copies a device's blobs to other devices in bounded steps. Blocking and not thread-safe.

    Args:
        source: The blobs of the device. No process may write new blobs to the device.
        referenced_blobs: Looks up the referenced blobs in the index.

    Attributes:
        is_complete: Whether all referenced blobs exist on other devices.
    """

    def __init__(
        self,
        number: int,
        source: DeviceBlobs,
        node_blobs: NodeBlobs,
        referenced_blobs: BlobsByPrefix,
        observer: DeviceDrainMetrics,
    ) -> None:
        self.is_complete = False
        self._number = number
        self._source = source
        self._node_blobs = node_blobs
        self._referenced_blobs = referenced_blobs
        self._observer = observer
        self._skipped_count = 0
        self._blob_ids = self._list()
        self._blob_id: BlobId | None = None
        self._running: Iterator[int] = iter(())

    def step(self) -> int:
        """Performs a bounded amount of work.

        Returns:
            The number of bytes read and written, or 0 when every blob has been checked.

        Raises:
            CorruptionError: Index rows cannot be read. The next step starts over.
            DeviceError: No other device accepts blobs. The next step retries the same blob.
            StorageFullError: The other devices are full. The next step retries the same blob.
        """
        cost_bytes = 0
        while cost_bytes < BYTES_PER_STEP:
            if self._blob_id is None and not self._start_next():
                self._observer.passed(self._skipped_count)
                self.is_complete = not self._skipped_count
                return 0
            try:
                cost_bytes += next(self._running)
            except StopIteration:
                self._blob_id = None
            except BaseException:
                assert self._blob_id is not None
                self._running = self._rescue(self._blob_id)
                raise
        return cost_bytes

    def _start_next(self) -> bool:
        try:
            self._blob_id = next(self._blob_ids, None)
        except BaseException:
            self._blob_ids, self._skipped_count = self._list(), 0
            raise
        if self._blob_id is None:
            return False
        self._running = self._rescue(self._blob_id)
        return True

    def _list(self) -> Iterator[BlobId]:
        """Yields the referenced blobs that the device should have.

        These are the blobs that were first written to the device, plus any replicas that it stores
        and any blobs that were moved to it from drained devices.
        """
        prefixes = tuple(bytes([kind, self._number]) for kind in BlobKind)
        for prefix in prefixes:
            yield from map(BlobId, self._referenced_blobs(prefix))
        try:
            for store in (self._source.files, self._source.mirrors):
                for blob_id, _ in store.walk_ids(None):
                    if not blob_id.startswith(prefixes) and self._is_referenced(blob_id):
                        yield blob_id
        except (DeviceError, FileNotFoundError) as error:
            self._skip("the replicas and relocated blobs", error)

    def _is_referenced(self, blob_id: BlobId) -> bool:
        return any(True for _ in self._referenced_blobs(blob_id))

    def _skip(self, description: str, error: Exception) -> None:
        self._skipped_count += 1
        _logger.error(
            "failed device %d: cannot copy %s to other devices: %s",
            self._number,
            description,
            error,
        )

    def _skip_blob(self, blob_id: BlobId, error: Exception) -> None:
        if self._is_referenced(blob_id):  # Otherwise, the blob was deleted in the meantime.
            self._skip(f"blob {blob_id.hex()}", error)

    def _rescue(self, blob_id: BlobId) -> Iterator[int]:
        yield _CHECK_COST_BYTES
        if (yield from self._has_intact_copy(blob_id)):
            return
        try:
            reader = self._source.open(blob_id)
        except (CorruptionError, DeviceError, FileNotFoundError) as error:
            self._skip_blob(blob_id, error)
            return
        try:
            read = _source_reader(reader, blob_id)
            yield from copy_blob(self._node_blobs, self._number, blob_id, reader.size_bytes, read)
        except CorruptionError as error:
            self._skip_blob(blob_id, error)
            return
        finally:
            reader.close()
        if self._is_referenced(blob_id):
            self._observer.moved(reader.size_bytes)
        else:  # The blob was deleted during the copy, possibly before the copy was linked.
            removal.remove_device_copies(self._node_blobs, self._number, blob_id)

    def _has_intact_copy(self, blob_id: BlobId) -> Generator[int, None, bool]:
        """Returns whether another device has an intact copy of the blob.

        The copy is read in full, because a crash may have left it incomplete.
        """
        copy = self._node_blobs.open_on_other_device(blob_id, self._number)
        if copy is None:
            return False
        try:
            for offset in range(0, copy.size_bytes, CHUNK_SIZE_BYTES):
                size_bytes = min(CHUNK_SIZE_BYTES, copy.size_bytes - offset)
                yield len(copy.read(offset, size_bytes))
        except (CorruptionError, DeviceError):
            return False
        finally:
            copy.close()
        return True


def _source_reader(reader: BlobReader, blob_id: BlobId) -> Callable[[int, int], bytes]:
    """Returns a read function that reports I/O errors as corruption.

    This keeps source errors from being attributed to the destination device.
    """

    def read(offset: int, size_bytes: int) -> bytes:
        try:
            return reader.read(offset, size_bytes)
        except DeviceError as error:
            raise CorruptionError(f"blob {blob_id.hex()}", str(error)) from error

    return read
