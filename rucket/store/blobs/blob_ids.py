"""Blob IDs, which encode the location where a blob was first written. No I/O.

::

    byte 0          kind: 0xB1 separate file, 0xB2 packed in a segment, 0xB3 erasure-coded (each
                    holder stores its fragment as a file under this ID)
    byte 1          device number
    file            bytes 2..11 random
    erasure-coded   bytes 2..9 random
                    byte 10: slot count minus 1 (3 high bits), data fragment count (5 low bits)
                    byte 11: slot plus 1 (3 high bits), parity fragment count (5 low bits)
    packed          bytes 2..7 segment ID, bytes 8..11 record offset in units of 4 KiB
                    (u32, big-endian)
    bytes 12..15    CRC32C of bytes 0..11 (big-endian)

An ID never changes. The location in the ID is only a hint, which lets most reads skip the map
lookup. A blob that has moved is found through a relocation map or on another device.

`rucket.model.identifiers.slot_ids` explains the slots.
"""

from __future__ import annotations

import enum
import struct
from functools import lru_cache
from itertools import groupby
from operator import itemgetter
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.encoding.crc32c import crc32c
from rucket.model.identifiers.slot_ids import COUNT_BITS, COUNT_MASK, SLOT_COUNT_MAX
from rucket.model.names import ID_SIZE_BYTES, BlobId
from rucket.ports.blobs import RESERVE_DEVICE

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator

    from rucket.ports.random import Random

DEVICE_NUMBER_MAX: Final = 255
SEGMENT_ID_SIZE_BYTES: Final = 6
RECORD_ALIGNMENT_BYTES: Final = 4096

_TOKEN_ATTEMPTS_MAX: Final = 1000
"""The maximum number of attempts to generate an ID that places a blob on this node. The limit is
needed because placement never chooses a node that is leaving the cluster. Any blobs that such a
node writes in the meantime are moved later.
"""

_CACHED_ORIGINS_MAX: Final = 1024  # `server.cache_percent` does not scale this cache.
_CHECKSUMMED_SIZE_BYTES: Final = 12
_FILE_TOKEN_SIZE_BYTES: Final = 10
_CODED_TOKEN_SIZE_BYTES: Final = 8
_CHECKSUM: Final = struct.Struct(">I")
_PACKED: Final = struct.Struct(">BB6sI")


@enum.unique
class BlobKind(enum.IntEnum):
    """How a blob was first written. The values are stored on disk and must never be reused."""

    FILE = 0xB1
    PACKED = 0xB2
    CODED = 0xB3


_KINDS: Final = frozenset(BlobKind)


class FileOrigin(msgspec.Struct, frozen=True):
    """The original location of a blob that was written as a separate file."""

    device_number: int


class PackedOrigin(msgspec.Struct, frozen=True):
    """The original location of a blob that was written as a record in a segment.

    Attributes:
        segment_id: The 6-byte segment ID.
        offset_bytes: Offset of the record, a multiple of `RECORD_ALIGNMENT_BYTES`.
    """

    device_number: int
    segment_id: bytes
    offset_bytes: int


BlobOrigin = FileOrigin | PackedOrigin


def generate_token(
    random: Random, size_bytes: int, is_placed_locally: Callable[[bytes], bool] | None = None
) -> bytes:
    """Generates the random part of a blob ID.

    In a cluster, these bytes determine which nodes store the blob. They are redrawn until
    `is_placed_locally` confirms that the local node is among those nodes.
    """
    token = random.token_bytes(size_bytes)
    if is_placed_locally is not None:
        for _ in range(_TOKEN_ATTEMPTS_MAX):
            if is_placed_locally(token):
                break
            token = random.token_bytes(size_bytes)
    return token


def new_file_blob_id(
    device_number: int, random: Random, is_placed_locally: Callable[[bytes], bool] | None = None
) -> BlobId:
    """Generates an ID for a blob that is stored as a separate file."""
    token = generate_token(random, _FILE_TOKEN_SIZE_BYTES, is_placed_locally)
    return _with_checksum(bytes([BlobKind.FILE, device_number]) + token)


def new_coded_blob_id(
    device_number: int, data_count: int, parity_count: int, random: Random, slot_count: int = 1
) -> BlobId:
    """Generates an ID for an erasure-coded blob.

    The ID includes a device number. A node that stores a fragment may use that number to choose a
    device.

    Args:
        slot_count: The maximum number of the blob's fragments on one node.
    """
    assert 1 <= slot_count <= SLOT_COUNT_MAX, "the slot count must fit into the ID"
    token = random.token_bytes(_CODED_TOKEN_SIZE_BYTES)
    prefix = bytes([BlobKind.CODED, device_number])
    counts = bytes([(slot_count - 1) << COUNT_BITS | data_count, parity_count])
    return _with_checksum(prefix + token + counts)


def may_use_reserve(blob_id: bytes) -> bool:
    """Returns whether a blob's fragments may take space that clients cannot use any more."""
    return blob_id[0] == BlobKind.CODED and blob_id[1] == RESERVE_DEVICE


def is_packed(blob_id: bytes) -> bool:
    """Returns whether a blob was first written to a segment."""
    return isinstance(blob_origin(blob_id), PackedOrigin)


def coding_of(blob_id: bytes) -> tuple[int, int] | None:
    """Returns the data and parity fragment counts, or None if the blob is not erasure-coded."""
    if blob_id[0] != BlobKind.CODED or blob_origin(blob_id) is None:
        return None
    return blob_id[10] & COUNT_MASK, blob_id[11] & COUNT_MASK


def packed_blob_id(origin: PackedOrigin) -> BlobId:
    """Returns the ID of the blob at a record location. Locations are never reused."""
    assert len(origin.segment_id) == SEGMENT_ID_SIZE_BYTES
    assert origin.offset_bytes % RECORD_ALIGNMENT_BYTES == 0
    offset_units = origin.offset_bytes // RECORD_ALIGNMENT_BYTES
    return _with_checksum(
        _PACKED.pack(BlobKind.PACKED, origin.device_number, origin.segment_id, offset_units)
    )


def packed_id_prefix(device_number: int, segment_id: bytes) -> bytes:
    """Returns the ID prefix shared by all blobs that were first written to a segment."""
    return bytes([BlobKind.PACKED, device_number]) + segment_id


def packed_runs(blob_ids: Iterable[BlobId]) -> Iterator[tuple[bytes, list[BlobId]]]:
    """Yields each run of IDs from the same segment, with its prefix. Other blobs are skipped."""
    for prefix, blob_ids_of_run in groupby(blob_ids, itemgetter(slice(2 + SEGMENT_ID_SIZE_BYTES))):
        run = list(blob_ids_of_run)
        if is_packed(run[0]):
            yield prefix, run


def group_of_token(token: bytes) -> int:
    """Returns the placement group for the random part of an ID, such as a segment ID.

    `rucket.cluster.placement.group_of` returns the same group for the whole ID.
    """
    return (token[0] & 0x0F) << 8 | token[1]


@lru_cache(maxsize=_CACHED_ORIGINS_MAX)
def blob_origin(blob_id: bytes) -> BlobOrigin | None:
    """Returns the location where a blob was first written, or None if `blob_id` is invalid."""
    kind = blob_id[0]
    if kind not in _KINDS or len(blob_id) != ID_SIZE_BYTES:
        return None
    if _CHECKSUM.unpack_from(blob_id, _CHECKSUMMED_SIZE_BYTES)[0] != crc32c(
        blob_id[:_CHECKSUMMED_SIZE_BYTES]
    ):
        return None
    if kind != BlobKind.PACKED:
        return FileOrigin(blob_id[1])
    _, device_number, segment_id, offset_units = _PACKED.unpack_from(blob_id)
    return PackedOrigin(device_number, segment_id, offset_units * RECORD_ALIGNMENT_BYTES)


def _with_checksum(content: bytes) -> BlobId:
    return BlobId(content + _CHECKSUM.pack(crc32c(content)))
