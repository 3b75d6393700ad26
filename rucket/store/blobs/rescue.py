"""Copying the readable blobs of a device that takes no writes, so that it can be taken out.

::

    each blob that rows name and the device should have
        is there a whole copy on another device? next
        copy, each block verified ── name and sync the copy
        does no row name it any more? remove the copy
        can't it be read? log it, and go on

Nothing is removed from the device, which may refuse that, and clients go on reading there. So each
blob needs only one look until the next start. Deleted blobs aren't copied, though the device may
still have them. Killed anywhere, nothing is lost.
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final

from rucket import removal
from rucket.model.errors import CorruptionError, DeviceError
from rucket.model.names import BlobId
from rucket.store.blobs.blob_ids import BlobKind
from rucket.store.blobs.draining import PIECE_SIZE_BYTES, copy_blob
from rucket.store.blobs.passes import BYTES_PER_STEP

if TYPE_CHECKING:
    from collections.abc import Callable, Generator, Iterator

    from rucket.observe.device_metrics import DeviceDrainMetrics
    from rucket.ports.blobs import BlobReader
    from rucket.store.blobs.device_blobs import DeviceBlobs
    from rucket.store.blobs.node_blobs import NodeBlobs

    BlobsByPrefix = Callable[[bytes], Iterator[bytes]]
    """The ids that rows name among those that begin with some bytes."""

_IDS_PER_LIST: Final = 500
_LOOK_COST_BYTES: Final = 64 * 1024

_logger = logging.getLogger(__name__)


class DeviceRescue:
    """Copies the blobs of a device to others, in steps. Blocks; one thread at a time.

    Args:
        source: its blobs; no process writes new ones to it.
        named_blobs: the blobs that rows name, from the index.

    Attributes:
        is_complete: whether other devices have all blobs that rows name.
    """

    def __init__(
        self,
        number: int,
        source: DeviceBlobs,
        others: NodeBlobs,
        named_blobs: BlobsByPrefix,
        observer: DeviceDrainMetrics,
    ) -> None:
        self.is_complete = False
        self._number = number
        self._source = source
        self._others = others
        self._named_blobs = named_blobs
        self._observer = observer
        self._left_count = 0
        self._blob_ids = self._list()
        self._blob_id: BlobId | None = None
        self._running: Iterator[int] = iter(())

    def step(self) -> int:
        """Does a bounded piece of work.

        Returns:
            How many bytes it has read and written; 0 when each blob was looked at.

        Raises:
            CorruptionError: rows can't be read; it begins again.
            DeviceError: no other device takes blobs. The next step goes on with the same one.
            StorageFullError: the others have no room. Likewise.
        """
        cost_bytes = 0
        while cost_bytes < BYTES_PER_STEP:
            if self._blob_id is None and not self._take_next():
                self._observer.passed(self._left_count)
                self.is_complete = not self._left_count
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

    def _take_next(self) -> bool:
        try:
            self._blob_id = next(self._blob_ids, None)
        except BaseException:
            self._blob_ids, self._left_count = self._list(), 0
            raise
        if self._blob_id is None:
            return False
        self._running = self._rescue(self._blob_id)
        return True

    def _list(self) -> Iterator[BlobId]:
        """The blobs that rows name and the device should have: the ones first written to it, and
        others that are there, of drained devices.
        """
        prefixes = tuple(bytes([kind, self._number]) for kind in BlobKind)
        for prefix in prefixes:
            yield from map(BlobId, self._named_blobs(prefix))
        after: BlobId | None = None
        try:
            while found := self._source.files.list_ids(after, _IDS_PER_LIST):
                after = found[-1][0]
                for blob_id, _ in found:
                    if not blob_id.startswith(prefixes) and self._is_named(blob_id):
                        yield blob_id
        except (DeviceError, FileNotFoundError) as error:
            self._leave("blobs that it had from other devices", error)

    def _is_named(self, blob_id: BlobId) -> bool:
        return any(True for _ in self._named_blobs(blob_id))

    def _leave(self, what: str, why: Exception) -> None:
        self._left_count += 1
        _logger.error(
            "failed device %d: %s can't be copied to other devices: %s", self._number, what, why
        )

    def _leave_blob(self, blob_id: BlobId, why: Exception) -> None:
        if self._is_named(blob_id):  # else it was deleted meanwhile
            self._leave(f"blob {blob_id.hex()}", why)

    def _rescue(self, blob_id: BlobId) -> Iterator[int]:
        yield _LOOK_COST_BYTES
        if (yield from self._is_elsewhere(blob_id)):
            return
        try:
            reader = self._source.open(blob_id)
        except (CorruptionError, DeviceError, FileNotFoundError) as error:
            self._leave_blob(blob_id, error)
            return
        try:
            read = _reading(reader, blob_id)
            yield from copy_blob(self._others, self._number, blob_id, reader.size_bytes, read)
        except CorruptionError as error:
            self._leave_blob(blob_id, error)
            return
        finally:
            reader.close()
        if self._is_named(blob_id):
            self._observer.moved(reader.size_bytes)
        else:  # deleted meanwhile, maybe before the copy had a name to be deleted by
            removal.remove_device_copies(self._others, self._number, blob_id)

    def _is_elsewhere(self, blob_id: BlobId) -> Generator[int, None, bool]:
        """Whether another device has a whole copy: a crash may have left one that isn't."""
        copy = self._others.open_elsewhere(blob_id, self._number)
        if copy is None:
            return False
        try:
            for offset in range(0, copy.size_bytes, PIECE_SIZE_BYTES):
                size_bytes = min(PIECE_SIZE_BYTES, copy.size_bytes - offset)
                yield len(copy.read(offset, size_bytes))
        except (CorruptionError, DeviceError):
            return False
        finally:
            copy.close()
        return True


def _reading(reader: BlobReader, blob_id: BlobId) -> Callable[[int, int], bytes]:
    """Reads a blob; unreadable bytes count as damaged, and aren't taken for a failure of the device
    that the copy goes to.
    """

    def read(offset: int, size_bytes: int) -> bytes:
        try:
            return reader.read(offset, size_bytes)
        except DeviceError as error:
            raise CorruptionError(f"blob {blob_id.hex()}", str(error)) from error

    return read
