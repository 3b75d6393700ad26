"""Messages between the nodes of a cluster about replicas of blobs, over HTTP. Pure.

::

    PUT   /copies/ID       the blob, then its CRC32C        200 once it is durable
    POST  /copies/batch    small blobs, and a CRC32C        200 once all are durable
    GET   /copies/ID       ``range: bytes=FIRST-LAST``      206, and its CRC32C as `CRC_HEADER`
    POST  /copies/sizes    ids                              each one's size (u64), or `LACKING`
    POST  /copies/heads    ids                              for each, nil or its size and first
                                                            bytes, as MessagePack
    POST  /copies/delete   ids                              200 once none is here
    GET   /copies/floor                                     where readers are (hlc, u64)
    GET   /copies/work                                      what the node has to do yet (4 u64)
    GET   /copies/report                                    the node's `NodeReport` (JSON)
    GET   /copies/room                                      bytes in use, and in all (2 u64)
    GET   /copies/log/NUMBER                                records of the log behind that one, as
                                                            MessagePack; 404: they aren't here
    GET   /copies/jobs                                      how its background jobs are (JSON)
    GET   /copies                                           200: somebody is here

A batch has the id, the size (u32) and the bytes of each blob. Ids are 16 bytes, in paths as
hexadecimal digits; a CRC32C is a u32. All numbers are big-endian.
"""

from __future__ import annotations

import struct
from typing import TYPE_CHECKING, Final

from rucket.model.crc32c import crc32c
from rucket.model.names import ID_SIZE_BYTES, BlobId

if TYPE_CHECKING:
    from collections.abc import Sequence

PATH: Final = "/copies"
CRC_HEADER: Final = "x-rucket-crc32c"

IDS_PER_REQUEST_MAX: Final = 1000
HEAD_SIZE_BYTES: Final = 80
"""The size of a fragment's header, which contains the fragment number."""

READ_SIZE_BYTES_MAX: Final = 4 * 1024 * 1024
LOG_SIZE_BYTES_MAX: Final = 2 * 1024 * 1024
"""So much an answer has of several records, which leaves room for what they are wrapped in."""

BATCH_SIZE_BYTES_MAX: Final = 16 * 1024 * 1024
"""With all that belongs to it: so much a receiver has in memory."""

CRC: Final = struct.Struct(">I")
NUMBER: Final = struct.Struct(">Q")
WORK: Final = struct.Struct(">4Q")
ROOM: Final = struct.Struct(">2Q")
LACKING: Final = 2**64 - 1

_SIZE: Final = struct.Struct(">I")
BATCH_COST_BYTES: Final = ID_SIZE_BYTES + _SIZE.size
"""The overhead of a blob in a batch."""


class MalformedMessageError(ValueError):
    """A message that no member sends, or that was damaged on its way."""


def encode_batch(copies: Sequence[tuple[BlobId, bytes | bytearray | memoryview]]) -> bytes:
    """The body of a request that brings these blobs."""
    parts: list[bytes | bytearray | memoryview] = []
    crc = 0
    for blob_id, data in copies:
        head = blob_id + _SIZE.pack(len(data))
        crc = crc32c(data, crc32c(head, crc))
        parts += (head, data)
    return b"".join([*parts, CRC.pack(crc)])


def decode_batch(body: bytes | bytearray) -> list[tuple[BlobId, memoryview]]:
    """The blobs that `encode_batch` made `body` of.

    Raises:
        MalformedMessageError: it didn't.
    """
    view = memoryview(body)
    content, check = view[: -CRC.size], view[-CRC.size :]
    if len(check) != CRC.size or CRC.unpack(check)[0] != crc32c(content):
        raise MalformedMessageError("the batch isn't what was sent: its CRC32C differs")
    copies = []
    at = 0
    while at < len(content):
        start = at + BATCH_COST_BYTES
        if start > len(content):
            raise MalformedMessageError("the batch ends within the head of a blob")
        blob_id = BlobId(bytes(content[at : at + ID_SIZE_BYTES]))
        at = start + _SIZE.unpack_from(content, at + ID_SIZE_BYTES)[0]
        if at > len(content):
            raise MalformedMessageError("the batch ends within a blob")
        copies.append((blob_id, content[start:at]))
    return copies


def decode_ids(body: bytes | bytearray) -> list[BlobId]:
    """The ids in a request.

    Raises:
        MalformedMessageError: there are none, too many, or half an id.
    """
    if not body or len(body) % ID_SIZE_BYTES or len(body) > IDS_PER_REQUEST_MAX * ID_SIZE_BYTES:
        raise MalformedMessageError(
            f"{len(body)} bytes aren't 1 to {IDS_PER_REQUEST_MAX} ids of {ID_SIZE_BYTES} bytes"
        )
    return [
        BlobId(bytes(body[at : at + ID_SIZE_BYTES])) for at in range(0, len(body), ID_SIZE_BYTES)
    ]


def encode_sizes(sizes: Sequence[int | None]) -> bytes:
    """The answer that says how large blobs are; None for one that isn't there."""
    return b"".join(NUMBER.pack(LACKING if size is None else size) for size in sizes)


def decode_sizes(body: bytes, count: int) -> list[int | None]:
    """The sizes in the answer to a question about `count` blobs.

    Raises:
        MalformedMessageError: those are not so many.
    """
    if len(body) != count * NUMBER.size:
        raise MalformedMessageError(f"{len(body)} bytes aren't the sizes of {count} blobs")
    return [None if size == LACKING else size for (size,) in NUMBER.iter_unpack(body)]
