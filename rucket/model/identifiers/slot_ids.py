"""The IDs of the files in which a node stores several fragments of one blob.

A node may hold several fragments of a blob whose *slot count* is above 1. Each of these fragments
is a file whose ID also names its *slot* on that node. The index contains only the ID without a
slot, so a *file ID* must pass through `blob_of` before any lookup.
`rucket.store.blobs.blob_ids` has the format of the IDs.
"""

from __future__ import annotations

from functools import lru_cache
from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.model.encoding.crc32c import crc32c
from rucket.model.names import ID_SIZE_BYTES, BlobId

if TYPE_CHECKING:
    from collections.abc import Sequence

SLOT_COUNT_MAX: Final = 7
COUNT_BITS: Final = 5
"""The two fragment counts use this many low bits of their bytes, and slots use the high bits."""

COUNT_MASK: Final = (1 << COUNT_BITS) - 1

_CODED_KIND: Final = 0xB3
_CACHED_BLOBS_MAX: Final = 1024


class StripeLayout(NamedTuple):
    """How a blob is erasure-coded.

    Attributes:
        slot_count: the maximum number of the blob's fragments on one node.
    """

    data_count: int
    parity_count: int
    slot_count: int


def layout_of(blob_id: bytes) -> StripeLayout | None:
    """Returns the layout of an erasure-coded blob, or None for any other blob."""
    if blob_id[0] != _CODED_KIND or len(blob_id) != ID_SIZE_BYTES or not _is_valid(blob_id):
        return None
    return StripeLayout(blob_id[10] & COUNT_MASK, blob_id[11] & COUNT_MASK, slot_count_of(blob_id))


def slot_count_of(blob_id: bytes) -> int:
    """Returns the maximum number of a blob's replicas or fragments on one node."""
    if blob_id[0] != _CODED_KIND or len(blob_id) != ID_SIZE_BYTES or blob_id[10] <= COUNT_MASK:
        return 1
    return (blob_id[10] >> COUNT_BITS) + 1 if _is_valid(blob_id) else 1


def slot_of(file_id: bytes) -> int | None:
    """Returns the slot that a file ID names, or None if the ID is that of a whole blob."""
    if slot_count_of(file_id) == 1 or file_id[11] <= COUNT_MASK:
        return None
    return (file_id[11] >> COUNT_BITS) - 1


def blob_of(file_id: BlobId) -> BlobId:
    """Returns the ID of the blob to which a stored file belongs."""
    return file_id if slot_of(file_id) is None else _with_slot_bits(file_id, 0)


def slot_ids(blob_id: BlobId) -> Sequence[BlobId]:
    """Returns the ID of each file that a node may store for a blob, in the order of the slots."""
    return (blob_id,) if slot_count_of(blob_id) == 1 else _slot_ids(blob_id)


@lru_cache(maxsize=_CACHED_BLOBS_MAX)
def _slot_ids(blob_id: BlobId) -> Sequence[BlobId]:
    return tuple(_with_slot_bits(blob_id, slot + 1) for slot in range(slot_count_of(blob_id)))


@lru_cache(maxsize=_CACHED_BLOBS_MAX)
def _is_valid(file_id: bytes) -> bool:
    return file_id == _with_slot_bits(file_id, file_id[11] >> COUNT_BITS)


def _with_slot_bits(blob_id: bytes, bits: int) -> BlobId:
    content = blob_id[:11] + bytes([bits << COUNT_BITS | blob_id[11] & COUNT_MASK])
    return BlobId(content + crc32c(content).to_bytes(4, "big"))
