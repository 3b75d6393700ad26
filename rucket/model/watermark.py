"""The garbage collection watermark, which describes the deleted data that reads may still need."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from rucket.model.names import ID_SIZE_BYTES, BlobId

if TYPE_CHECKING:
    from collections.abc import Iterable


class Watermark(NamedTuple):
    """A promise about all current and future reads of a process, a node or a cluster.

    Each read either uses a snapshot that is at least as new as `hlc`, or needs only the `pinned`
    blobs. Because the promise includes future reads, an outdated watermark is still valid. The
    fields are valid only together, so they are always published and read as a unit.

    Attributes:
        oldest_hlc: A lower bound on the snapshots of all reads, including the reads that have
            pinned their blobs. It protects those reads wherever the list of blobs is unavailable.
        pinned: The IDs of the pinned blobs, without duplicates.
    """

    hlc: int
    oldest_hlc: int
    pinned: tuple[BlobId, ...] = ()

    @classmethod
    def at(cls, hlc: int) -> Watermark:
        """Returns the watermark that protects everything that the snapshot at `hlc` references."""
        return cls(hlc, hlc)


def combine_watermarks(watermarks: Iterable[Watermark | None]) -> Watermark | None:
    """Returns a watermark that protects the reads of all given ones, or None if there are none."""
    known = [each for each in watermarks if each is not None]
    if not known:
        return None
    return Watermark(
        min(each.hlc for each in known),
        min(each.oldest_hlc for each in known),
        tuple(dict.fromkeys(blob_id for each in known for blob_id in each.pinned)),
    )


def split_blob_ids(data: bytes) -> tuple[BlobId, ...]:
    """Splits concatenated blob IDs."""
    starts = range(0, len(data), ID_SIZE_BYTES)
    return tuple(BlobId(data[start : start + ID_SIZE_BYTES]) for start in starts)
