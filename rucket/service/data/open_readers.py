"""Tracks reads in progress, so that garbage collection does not remove their blobs.

An object's blobs are opened one at a time as the client reads, which can take a long time. Each
process therefore publishes a garbage collection watermark every second, unless the server is idle
(`rucket.model.watermark`). A read is protected in two stages:

1. Until the read knows its blobs, it holds back the watermark's timestamp. It registers before it
   takes its snapshot, so it cannot see a blob that became garbage before that timestamp. This stage
   protects all garbage, so it must never wait for a client or a rate limit. Most reads end here.
2. A longer read then pins its blobs, and no longer holds back the timestamp. The change is a single
   step on the event loop, so every watermark protects the read in one of the two ways.

The maintenance process removes only garbage that no process has pinned, and that is at least as old
as every watermark and as its own snapshot.

A watermark that stops advancing, for example in a suspended process, only delays removal. The
watermark of a dead process disappears (`rucket.store.watermark_files`).

A read is protected for a limited time. If a longer read then loses a blob, its response is aborted.
A read never returns wrong data. Reads of deleted objects are also aborted before they fill the disk
(`rucket.service.garbage.deleted_reads`).

A cluster node is *stalled* while its index does not advance and it cannot pass a read barrier, for
example because its disk is full. New reads wait for that barrier, so they will not use the current
snapshot. A stalled process with no read in the first stage therefore publishes the timestamp of its
index plus one, and the node then protects only its pinned blobs (`rucket.cluster.gc_watermark`).
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Self

from rucket.model.errors import StorageFullError
from rucket.model.watermark import Watermark

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from rucket.model.names import BlobId
    from rucket.model.records import ObjectMetadata


class ReadAbortedError(StorageFullError):
    """A read of a deleted object was aborted to free its space."""

    def __init__(self) -> None:
        super().__init__(
            "the object was deleted or overwritten while it was being read, and the disk has too "
            "little free space to keep its data. Repeat the request"
        )


class ReadEpoch:
    """The reads that began between two updates of the watermark.

    Attributes:
        watermark_hlc: A lower bound on the snapshot timestamps of these reads.
        closed_s: The monotonic time at which the next epoch started. The lease of the reads counts
            from this time, because an epoch can start long before its reads on an idle server.
        open_count: The number of open reads that have not pinned their blobs.
        pins: The blobs of each other open read. None once the lease has expired.
    """

    __slots__ = ("closed_s", "open_count", "pins", "watermark_hlc")

    def __init__(self, watermark_hlc: int) -> None:
        self.watermark_hlc = watermark_hlc
        self.closed_s = float("inf")
        self.open_count = 0
        self.pins: dict[LongRead, tuple[BlobId, ...]] | None = {}

    def __enter__(self) -> None:
        """Does nothing. The read has already begun, and it ends when the `with` block exits."""

    def __exit__(self, *_: object) -> None:
        """Ends the read."""
        self.end()

    def end(self) -> None:
        """Ends a read that began during this epoch."""
        self.open_count -= 1
        assert self.open_count >= 0, "a read must be ended only once"


class LongRead:
    """A read whose duration depends on a client, a rate limit or the size of an object.

    The read takes over one registration in `epoch`. The caller must always end the read.

    Attributes:
        blob_ids: The pinned blobs.
        on_abort: Receives the error if the read is aborted, and must stop the read.
    """

    __slots__ = ("_epoch", "_is_pinned", "_readers", "blob_ids", "on_abort")

    def __init__(self, readers: OpenReaders, epoch: ReadEpoch) -> None:
        self._readers = readers
        self._epoch = epoch
        self._is_pinned = False
        self.blob_ids: tuple[BlobId, ...] = ()
        self.on_abort: Callable[[Exception], None] | None = None

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.end()

    def pin(self, version: ObjectMetadata, blob_ids: Iterable[BlobId]) -> None:
        """Protects only these blobs from now on. They must come from a snapshot of this read."""
        assert not self._is_pinned, "a further snapshot needs a new read"
        self.blob_ids = pinned = tuple(blob_ids)
        self._is_pinned = True
        self._readers.pinned_reads[self] = version
        self._epoch.end()
        if self._epoch.pins is not None:
            self._epoch.pins[self] = pinned
            self._readers.count_pins(pinned, 1)

    def abort(self) -> None:
        """Stops the read because its object is deleted and space is short, unless it has ended."""
        if self.on_abort is not None and self in self._readers.pinned_reads:
            self.on_abort(ReadAbortedError())

    def end(self) -> None:
        """Ends the read."""
        self.on_abort = None  # The download refers to this read. A cycle would keep its buffers.
        self._readers.pinned_reads.pop(self, None)
        if not self._is_pinned:
            self._epoch.end()
        elif self._epoch.pins is not None:
            self._readers.count_pins(self._epoch.pins.pop(self), -1)


class OpenReaders:
    """Tracks this process's open reads. Used only on the event loop.

    Args:
        lease_s_max: How long a read is protected.

    Attributes:
        pinned_reads: The version of each open read that has pinned its blobs, oldest read first. A
            read stays listed after its lease, because an open file still uses disk space.
    """

    def __init__(self, lease_s_max: float = float("inf")) -> None:
        self._lease_s_max = lease_s_max
        self.pinned_reads: dict[LongRead, ObjectMetadata] = {}
        self._current = ReadEpoch(0)
        self._earlier: list[ReadEpoch] = []
        # The counts are kept up to date, because many reads of an object with 10,000 parts would
        # make each publication expensive.
        self._pin_counts: dict[BlobId, int] = {}

    @property
    def has_open_reads(self) -> bool:
        """Whether a read may be holding back garbage collection."""
        return bool(self._current.open_count or self._current.pins or self._earlier)

    def begin(self) -> ReadEpoch:
        """Registers a short read before it takes its snapshot. The caller must always end it."""
        self._current.open_count += 1
        return self._current

    def begin_long(self) -> LongRead:
        """Like `begin`, but the caller pins the read's blobs as soon as it has looked them up."""
        return LongRead(self, self.begin())

    def count_pins(self, blob_ids: Iterable[BlobId], change: int) -> None:
        """Adds or removes a pin for each blob. Only this module may call the method."""
        for blob_id in blob_ids:
            if count := self._pin_counts.get(blob_id, 0) + change:
                self._pin_counts[blob_id] = count
            else:
                del self._pin_counts[blob_id]

    def raise_watermark(
        self, applied_hlc: int, now_s: float, stalled_s: float | None = None
    ) -> Watermark:
        """Returns this process's watermark, given that its index has reached `applied_hlc`.

        Args:
            stalled_s: How long the node has been stalled at `applied_hlc`, or None if it is not
                stalled.
        """
        self._current.closed_s = now_s
        self._earlier.append(self._current)
        self._current = ReadEpoch(applied_hlc)
        for epoch in self._earlier:
            if now_s - epoch.closed_s >= self._lease_s_max:
                self._expire(epoch)
        self._earlier = [
            epoch
            for epoch in self._earlier
            if epoch.pins is not None and (epoch.open_count or epoch.pins)
        ]

        def lowest_hlc(epochs: list[ReadEpoch]) -> int:
            # Reads that skip the barrier can overlap indefinitely, so they share a time limit.
            if stalled_s is not None and (not epochs or stalled_s >= self._lease_s_max):
                return applied_hlc + 1
            return min([applied_hlc, *(epoch.watermark_hlc for epoch in epochs)])

        unpinned = [epoch for epoch in self._earlier if epoch.open_count]
        return Watermark(lowest_hlc(unpinned), lowest_hlc(self._earlier), tuple(self._pin_counts))

    def _expire(self, epoch: ReadEpoch) -> None:
        for blob_ids in (epoch.pins or {}).values():
            self.count_pins(blob_ids, -1)
        epoch.pins = None
