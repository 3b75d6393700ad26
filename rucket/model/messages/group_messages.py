"""The messages for placement group checks and bulk reads between nodes. Performs no I/O.


::

    POST  /copies/groups   a `GroupDigest` for each group   an i16 for each group
    POST  /copies/run      IDs in ascending order           the number of IDs that were handled
                                                            (u32), then a batch of those blobs

The response to ``/copies/groups`` contains one value for each group. If the node holds the same
fragment number for every blob in the group, the value is that number. If the node holds a replica
of every blob, the value is -1. Otherwise, the value is `UNCONFIRMED`. A bulk read omits missing,
damaged and large blobs. `rucket.model.messages.replica_messages` defines IDs and batches. All
integers are big-endian.
"""

from __future__ import annotations

import hashlib
import struct
from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.model.messages.replica_messages import (
    BATCH_OVERHEAD_BYTES,
    CRC,
    IDS_PER_REQUEST_MAX,
    READ_SIZE_BYTES_MAX,
    MalformedMessageError,
    decode_batch,
    encode_batch,
)

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from rucket.model.names import BlobId

UNCONFIRMED: Final = -2

_DIGEST: Final = struct.Struct(">HH16s16sI32s")
_NUMBER: Final = struct.Struct(">h")
_HANDLED: Final = struct.Struct(">I")

DIGESTS_SIZE_BYTES_MAX: Final = IDS_PER_REQUEST_MAX * _DIGEST.size
BULK_READ_SIZE_BYTES_MAX: Final = (
    READ_SIZE_BYTES_MAX - IDS_PER_REQUEST_MAX * BATCH_OVERHEAD_BYTES - CRC.size - _HANDLED.size
)
"""The maximum total size of the blobs in the response to a bulk read. The limit leaves space for
the message framing.
"""


class GroupDigest(NamedTuple):
    """Identifies the referenced blobs of a placement group within a range of IDs.

    Attributes:
        fragment_count: The digest covers only blobs with this many fragments. If this is 0, the
            digest covers the replicated blobs.
        first, last: The lowest and the highest ID.
        blob_count: The number of blobs.
        digest: The result of `digest_of`.
    """

    group: int
    fragment_count: int
    first: bytes
    last: bytes
    blob_count: int
    digest: bytes


class BulkRead(NamedTuple):
    """The response to a request that reads several blobs at once.

    Attributes:
        handled_count: The number of requested IDs that the node has processed, counted from the
            start of the list.
        blobs: The ID and data for each of those blobs that the node was able to read and verify.
    """

    handled_count: int
    blobs: Sequence[tuple[BlobId, bytes | memoryview]]


def digest_of(blob_ids: Sequence[bytes]) -> bytes:
    """Returns the SHA-256 digest of the given blob IDs, which must be in ascending order."""
    return hashlib.sha256(b"".join(blob_ids)).digest()


def encode_digests(digests: Sequence[GroupDigest]) -> bytes:
    """Encodes a request that asks a node to confirm placement group digests."""
    return b"".join(_DIGEST.pack(*each) for each in digests)


def decode_digests(body: bytes | bytearray) -> list[GroupDigest]:
    """Decodes the output of `encode_digests`.

    Raises:
        MalformedMessageError: The body is truncated, or the groups contain too many blobs.
    """
    if not body or len(body) % _DIGEST.size:
        raise MalformedMessageError(
            f"the request body has an invalid size of {len(body)} bytes. It must contain one or "
            f"more placement group digests of {_DIGEST.size} bytes each"
        )
    digests = [GroupDigest(*fields) for fields in _DIGEST.iter_unpack(body)]
    counts = [each.blob_count for each in digests]
    if min(counts) < 1 or sum(counts) > IDS_PER_REQUEST_MAX:
        raise MalformedMessageError(
            f"the request contains an empty placement group, or more than {IDS_PER_REQUEST_MAX} "
            "blobs in total"
        )
    return digests


def confirmation_of(numbers: Iterable[int | None]) -> int | None:
    """Returns the fragment number that all blobs of a group have in common.

    Returns None if a blob is missing or if the numbers differ.
    """
    distinct = set(numbers)
    return distinct.pop() if len(distinct) == 1 else None


def encode_confirmations(numbers: Sequence[int | None]) -> bytes:
    """Encodes a node's placement group confirmations. None denotes an unconfirmed group."""
    return b"".join(_NUMBER.pack(UNCONFIRMED if each is None else each) for each in numbers)


def decode_confirmations(body: bytes, digests: Sequence[GroupDigest]) -> list[int | None]:
    """Decodes the output of `encode_confirmations`.

    Raises:
        MalformedMessageError: The response lacks a valid number for one of the groups.
    """
    if len(body) != len(digests) * _NUMBER.size:
        raise MalformedMessageError(
            f"the response has an invalid size of {len(body)} bytes for {len(digests)} placement "
            "groups"
        )
    numbers = [None if each == UNCONFIRMED else each for (each,) in _NUMBER.iter_unpack(body)]
    for digest, number in zip(digests, numbers, strict=True):
        if number is not None and number not in (range(digest.fragment_count) or (-1,)):
            raise MalformedMessageError(
                f"{number} is not a valid fragment number for placement group {digest.group}"
            )
    return numbers


def encode_bulk_read(blob_ids: Sequence[BlobId], bodies: Sequence[bytes | None]) -> bytes:
    """Encodes the response to a bulk read.

    `bodies` holds the data for the first blobs in `blob_ids`. A blob whose data is None is
    omitted from the response.
    """
    found = [(each, body) for each, body in zip(blob_ids, bodies, strict=False) if body is not None]
    return _HANDLED.pack(len(bodies)) + encode_batch(found)


def decode_bulk_read(body: bytes, blob_ids: Sequence[BlobId]) -> BulkRead:
    """Decodes the response to a request for `blob_ids`.

    Raises:
        MalformedMessageError: The response is corrupt, or does not match the request.
    """
    handled_count = int.from_bytes(body[: _HANDLED.size], "big")
    blobs = decode_batch(body[_HANDLED.size :])
    if not 1 <= handled_count <= len(blob_ids):
        raise MalformedMessageError(
            f"the bulk read response covers {handled_count} blobs, but {len(blob_ids)} were "
            "requested"
        )
    if len(blobs) != len(set(blob_ids[:handled_count]).intersection(each for each, _ in blobs)):
        raise MalformedMessageError(
            "the response contains a duplicate blob or a blob that was not requested"
        )
    return BulkRead(handled_count, blobs)
