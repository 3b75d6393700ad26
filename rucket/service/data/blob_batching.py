"""Batches the small bodies of concurrent requests into a single write and sync.

Handing each request to a thread is expensive, because every system call releases and reacquires the
GIL. Bodies that arrive during a write are therefore collected and written together, like commands
in the WAL. There is no batching delay, and a lone body is written immediately.
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final

from rucket import blob_deletion
from rucket.model.errors import OperatingError
from rucket.ports.spans import CURRENT_SPAN, shared_span

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.model.names import BlobId
    from rucket.ports.blobs import Blobs
    from rucket.ports.disk import Buffer
    from rucket.ports.spans import Span
    from rucket.ports.tasks import Promise, Tasks

BATCH_COUNT_MAX: Final = 64
"""Maximum number of blobs per write. Once this many are queued for a device, new blobs go to other
devices, so a blob waits for at most one earlier write.
"""

_logger = logging.getLogger(__name__)


class _SmallBlob:
    """A body that is queued or being written.

    Attributes:
        done: Resolved when `blob_id` or `error` is set.
        is_abandoned: Whether the request has been cancelled.
    """

    __slots__ = ("blob_id", "data", "done", "error", "is_abandoned", "span", "storage_class")

    def __init__(self, storage_class: str, data: Buffer, done: Promise[None], span: Span) -> None:
        self.storage_class = storage_class
        self.data = data
        self.done = done
        self.span = span
        self.blob_id: BlobId | None = None
        self.error: BaseException | None = None
        self.is_abandoned = False


class BlobBatcher:
    """Batches small bodies on an event loop. Each device has its own independent queue."""

    def __init__(self, blobs: Blobs, tasks: Tasks) -> None:
        self._blobs = blobs
        self._tasks = tasks
        # Has an entry for each device with a write in progress.
        self._queues: dict[int, list[_SmallBlob]] = {}
        self._saturated_devices: set[int] = set()

    async def store(self, storage_class: str, data: Buffer) -> BlobId:
        """Stores `data` as a blob, with the durability of `BlobWriter.finish`, and returns the ID.

        If the call is cancelled, the blob is removed.

        Raises:
            StorageFullError, DeviceError: The batch could not be written.
        """
        blob = _SmallBlob(storage_class, data, self._tasks.promise(), CURRENT_SPAN.get())
        device = self._blobs.device_for(storage_class, self._saturated_devices)
        queue = self._queues.get(device)
        if queue is None:
            self._queues[device] = [blob]
            self._tasks.spawn_essential(self._drain_queue(device), "write small blobs")
        else:
            queue.append(blob)
            if len(queue) == BATCH_COUNT_MAX:
                self._saturated_devices.add(device)
        try:
            await blob.done
        except BaseException:
            blob.is_abandoned = True
            if blob.blob_id is not None:
                self._tasks.spawn(self._remove([blob.blob_id]), "remove small blob")
            raise
        if blob.error is not None:
            raise blob.error
        assert blob.blob_id is not None, "the blob has been written"
        return blob.blob_id

    async def _drain_queue(self, device: int) -> None:
        try:
            while self._queues[device]:
                await self._write(device, self._take_batch(device))
        finally:
            del self._queues[device]

    def _take_batch(self, device: int) -> list[_SmallBlob]:
        """Dequeues the first blob and the following blobs of the same storage class."""
        batch: list[_SmallBlob] = []
        remaining: list[_SmallBlob] = []
        storage_class = self._queues[device][0].storage_class
        for blob in self._queues[device]:
            fits = blob.storage_class == storage_class and len(batch) < BATCH_COUNT_MAX
            (batch if fits else remaining).append(blob)
        self._queues[device] = remaining
        if len(remaining) < BATCH_COUNT_MAX:
            self._saturated_devices.discard(device)
        return batch

    async def _write(self, device: int, batch: Sequence[_SmallBlob]) -> None:
        storage_class, bodies = batch[0].storage_class, [blob.data for blob in batch]
        store_all = self._blobs.store_all
        CURRENT_SPAN.set(shared_span([blob.span for blob in batch]))
        writing = self._tasks.run_on_device(device, store_all, storage_class, bodies, device)
        try:
            # After a timeout, any blobs that are still written become orphans.
            blob_ids = await self._tasks.await_device(device, writing)
        except BaseException as error:  # noqa: BLE001 -- re-raised in each waiting request
            for blob in batch:
                blob.error = error
                blob.done.set_result(None)
            return
        abandoned = []
        for blob, blob_id in zip(batch, blob_ids, strict=True):
            blob.blob_id = blob_id
            blob.done.set_result(None)
            if blob.is_abandoned:
                abandoned.append(blob_id)
        await self._remove(abandoned)

    async def _remove(self, blob_ids: Sequence[BlobId]) -> None:
        for blob_id in blob_ids:
            device = self._blobs.device_of(blob_id)
            try:
                await self._tasks.run_cacheable_on_device(
                    device, blob_deletion.remove_unpublished, self._blobs, [blob_id]
                )
            except OperatingError as error:
                _logger.warning("cannot remove an orphaned blob at the moment: %s", error)
