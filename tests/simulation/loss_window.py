"""Which blobs a power cut may take, where gateways sync them later than they answer: what
docs/reference/consistency.md promises of `storage.sync.data`, kept beside what the product does.

A gateway that was killed syncs nothing any more, and the kernel of the simulated machine writes
nothing of its own accord: what was in the window then is so until the next power cut.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

from rucket.store.blobs.blob_ids import blob_origin
from rucket.store.sync_strategy import SyncMode

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.model.names import BlobId
    from rucket.ports.blobs import BlobReader, Blobs, BlobWriter
    from rucket.ports.disk import Buffer
    from rucket.store.sync_strategy import SyncStrategy
    from tests.simulator.process import Process
    from tests.simulator.scheduler import Scheduler


@dataclass(frozen=True, slots=True)
class _Finished:
    """A blob that may be answered."""

    blob_id: BlobId
    at_s: float


class LossWindow:
    """See the module.

    Attributes:
        may_be_lost: blobs that were in the window when the power went.
    """

    def __init__(self, scheduler: Scheduler, strategy: SyncStrategy) -> None:
        self.may_be_lost: set[BlobId] = set()
        self._scheduler = scheduler
        self._strategy = strategy
        self._finished: dict[tuple[str, int], list[_Finished]] = {}
        self._unsynced: set[BlobId] = set()

    def finished(self, process: Process, blob_id: BlobId) -> None:
        """A gateway process has finished a blob."""
        birth = blob_origin(blob_id)
        assert birth is not None
        writer = process.name, birth.device_number
        if writer not in self._finished:
            self._finished[writer] = []
            process.at_end(lambda: self._writer_ended(writer))
        self._finished[writer].append(_Finished(blob_id, self._scheduler.now_s))

    def _writer_ended(self, writer: tuple[str, int]) -> None:
        self._unsynced.update(self._inside(self._finished.pop(writer)))

    def power_was_cut(self) -> None:
        """All gateway processes have ended, and what wasn't synced is lost."""
        self.may_be_lost |= self._unsynced
        self._unsynced.clear()

    def _inside(self, blobs: list[_Finished]) -> list[BlobId]:
        """What of one gateway's blobs on one device is in the window now."""
        strategy, now_s = self._strategy, self._scheduler.now_s
        match strategy.mode:
            case SyncMode.ALWAYS:
                blobs = []
            case SyncMode.PERIODIC:
                blobs = [each for each in blobs if each.at_s >= now_s - 2 * strategy.period_s]
            case SyncMode.THRESHOLD:
                blobs = blobs[-2 * strategy.threshold_operations - 1 :]
            case SyncMode.NEVER:
                pass
        return [each.blob_id for each in blobs]


class WatchedBlobs:
    """The `Blobs` of a gateway process, which tells the window what it has finished."""

    def __init__(self, blobs: Blobs, process: Process, window: LossWindow) -> None:
        self._blobs = blobs
        self._process = process
        self._window = window

        self.device_of = blobs.device_of
        self.device_for = blobs.device_for
        self.space_factor = blobs.space_factor

    def create(
        self, storage_class: str, size_bytes_expected: int | None, device: int | None = None
    ) -> BlobWriter:
        """See `Blobs.create`."""
        writer = self._blobs.create(storage_class, size_bytes_expected, device)
        return _WatchedWriter(writer, self._process, self._window)

    def store_all(
        self, storage_class: str, bodies: Sequence[Buffer], device: int | None = None
    ) -> list[BlobId]:
        """See `Blobs.store_all`."""
        blob_ids = self._blobs.store_all(storage_class, bodies, device)
        for blob_id in blob_ids:
            self._window.finished(self._process, blob_id)
        return blob_ids

    def is_placed_for(self, blob_id: BlobId, storage_class: str) -> bool:
        """See `Blobs.is_placed_for`."""
        return self._blobs.is_placed_for(blob_id, storage_class)

    def open(self, blob_id: BlobId) -> BlobReader:
        """See `Blobs.open`."""
        return self._blobs.open(blob_id)

    def open_at(self, blob_id: BlobId, *_: int) -> BlobReader:
        """See `Blobs.open_at`."""
        return self.open(blob_id)

    def open_cached(self, blob_id: BlobId) -> BlobReader | None:
        """See `Blobs.open_cached`."""
        return self._blobs.open_cached(blob_id)

    def delete(self, blob_id: BlobId) -> None:
        """See `Blobs.delete`."""
        self._blobs.delete(blob_id)

    def delete_local(self, blob_id: BlobId) -> None:
        """See `Blobs.delete_local`."""
        self._blobs.delete_local(blob_id)

    def list_ids(self, after: BlobId | None, limit: int) -> list[tuple[BlobId, int]]:
        """See `Blobs.list_ids`."""
        return self._blobs.list_ids(after, limit)


class _WatchedWriter:
    def __init__(self, writer: BlobWriter, process: Process, window: LossWindow) -> None:
        self._writer = writer
        self._process = process
        self._window = window

    def write(self, data: Buffer) -> None:
        """See `BlobWriter.write`."""
        self._writer.write(data)

    def finish(self) -> BlobId:
        """See `BlobWriter.finish`."""
        blob_id = self._writer.finish()
        self._window.finished(self._process, blob_id)
        return blob_id

    def abort(self) -> None:
        """See `BlobWriter.abort`."""
        self._writer.abort()
