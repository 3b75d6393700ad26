"""The HTTP messages that cluster nodes exchange about blob replicas. Performs no I/O.

::

    PUT   /copies/ID       the blob, then its CRC32C     200 once the blob is durable
    POST  /copies/batch    small blobs and a CRC32C      200 once all blobs are durable
    GET   /copies/ID       ``range: bytes=FIRST-LAST``   206, with the CRC32C in `CRC_HEADER`
    POST  /copies/sizes    IDs                           each blob's size (u64), or `MISSING_SIZE`
    POST  /copies/heads    IDs                           each blob's size and first bytes, or
                                                         nil (MessagePack)
    POST  /copies/delete   IDs                           200 once the blobs are deleted
    GET   /copies/watermark                              the watermark's `hlc` and `oldest_hlc`
                                                         (2 u64), and the IDs of its pinned blobs
    GET   /copies/floor                                  only `oldest_hlc`, for the previous release
    GET   /copies/report                                 the node's `NodeReport` (JSON)
    GET   /copies/room                                   used and total bytes (2 u64)
    GET   /copies/log/NUMBER                             log records after NUMBER (MessagePack),
                                                         or 404 if the node lacks them
    GET   /copies/jobs                                   status of background jobs (JSON)
    GET   /copies                                        200 (liveness probe)

Blobs travel on the blob link (`rucket.model.messages.link_messages`). Only release 0.7.0 sends the
first three requests, and only until a node that starts with an empty index has caught up.

A batch contains the ID, size (u32) and bytes of each blob. IDs are 16 bytes and are hex-encoded in
paths. A CRC32C is a u32. All integers are big-endian.
"""

from __future__ import annotations

import struct
from typing import TYPE_CHECKING, Final

from rucket.model.encoding.crc32c import crc32c
from rucket.model.names import ID_SIZE_BYTES, BlobId
from rucket.model.watermark import Watermark, split_blob_ids

if TYPE_CHECKING:
    from collections.abc import Sequence

PATH: Final = "/copies"
CRC_HEADER: Final = "x-rucket-crc32c"

IDS_PER_REQUEST_MAX: Final = 1000
HEAD_SIZE_BYTES: Final = 80
"""The size of a fragment's header, which contains the fragment number."""

READ_SIZE_BYTES_MAX: Final = 4 * 1024 * 1024
LOG_SIZE_BYTES_MAX: Final = 2 * 1024 * 1024
"""The maximum total size of the log records in a multi-record response.

The limit leaves space for the message framing.
"""

BATCH_SIZE_BYTES_MAX: Final = 16 * 1024 * 1024
"""The maximum batch size including overhead. The receiver holds the whole batch in memory."""

WATERMARK_SIZE_BYTES_MAX: Final = 64 * 1024 * 1024
"""The maximum size of an encoded watermark, which is enough for four million pinned blobs."""

CRC: Final = struct.Struct(">I")
NUMBER: Final = struct.Struct(">Q")
DISK_COUNTS: Final = struct.Struct(">HH")
DISK_USAGE: Final = struct.Struct(">2Q")
MISSING_SIZE: Final = 2**64 - 1

_TIMESTAMPS: Final = struct.Struct(">2Q")
_SIZE: Final = struct.Struct(">I")
BATCH_OVERHEAD_BYTES: Final = ID_SIZE_BYTES + _SIZE.size
"""The per-blob overhead in a batch."""


class MalformedMessageError(ValueError):
    """A message is invalid or was corrupted in transit."""


def encode_batch(replicas: Sequence[tuple[BlobId, bytes | bytearray | memoryview]]) -> bytes:
    """Encodes blobs as the body of a batch request."""
    parts: list[bytes | bytearray | memoryview] = []
    crc = 0
    for blob_id, data in replicas:
        header = blob_id + _SIZE.pack(len(data))
        crc = crc32c(data, crc32c(header, crc))
        parts += (header, data)
    return b"".join([*parts, CRC.pack(crc)])


def decode_batch(body: bytes | bytearray | memoryview) -> list[tuple[BlobId, memoryview]]:
    """Decodes the output of `encode_batch`.

    Raises:
        MalformedMessageError: the batch is truncated or fails its checksum.
    """
    view = memoryview(body)
    content, checksum = view[: -CRC.size], view[-CRC.size :]
    if len(checksum) != CRC.size or CRC.unpack(checksum)[0] != crc32c(content):
        raise MalformedMessageError("CRC32C mismatch in a batch of blobs")
    replicas = []
    offset = 0
    while offset < len(content):
        start = offset + BATCH_OVERHEAD_BYTES
        if start > len(content):
            raise MalformedMessageError(
                "a batch of blobs is truncated: the last blob's header is incomplete"
            )
        blob_id = BlobId(bytes(content[offset : offset + ID_SIZE_BYTES]))
        offset = start + _SIZE.unpack_from(content, offset + ID_SIZE_BYTES)[0]
        if offset > len(content):
            raise MalformedMessageError(
                "a batch of blobs is truncated: the last blob's data is incomplete"
            )
        replicas.append((blob_id, content[start:offset]))
    return replicas


def decode_ids(body: bytes | bytearray) -> list[BlobId]:
    """Decodes the blob IDs in a request body.

    Raises:
        MalformedMessageError: the body is empty, has too many IDs, or ends in a partial ID.
    """
    if not body or len(body) % ID_SIZE_BYTES or len(body) > IDS_PER_REQUEST_MAX * ID_SIZE_BYTES:
        raise MalformedMessageError(
            f"invalid request size: expected 1 to {IDS_PER_REQUEST_MAX} blob IDs of "
            f"{ID_SIZE_BYTES} bytes each, got {len(body)} bytes"
        )
    return [
        BlobId(bytes(body[offset : offset + ID_SIZE_BYTES]))
        for offset in range(0, len(body), ID_SIZE_BYTES)
    ]


def encode_node_watermark(watermark: Watermark) -> bytes:
    """Encodes a node's watermark. If the pinned blobs do not fit, a timestamp protects them."""
    if _TIMESTAMPS.size + len(watermark.pinned) * ID_SIZE_BYTES > WATERMARK_SIZE_BYTES_MAX:
        watermark = Watermark.at(watermark.oldest_hlc)
    return b"".join([_TIMESTAMPS.pack(watermark.hlc, watermark.oldest_hlc), *watermark.pinned])


def decode_node_watermark(body: bytes) -> Watermark:
    """Decodes the output of `encode_node_watermark`.

    Raises:
        MalformedMessageError: the body is truncated.
    """
    ids = body[_TIMESTAMPS.size :]
    if len(body) < _TIMESTAMPS.size or len(ids) % ID_SIZE_BYTES:
        raise MalformedMessageError(f"a watermark of {len(body)} bytes is truncated")
    hlc, oldest_hlc = _TIMESTAMPS.unpack_from(body)
    return Watermark(hlc, oldest_hlc, split_blob_ids(ids))


def encode_sizes(sizes: Sequence[int | None]) -> bytes:
    """Encodes the response to a size request. None denotes a missing blob."""
    return b"".join(NUMBER.pack(MISSING_SIZE if size is None else size) for size in sizes)


def decode_sizes(body: bytes, count: int) -> list[int | None]:
    """Decodes the response to a size request for `count` blobs.

    Raises:
        MalformedMessageError: the response does not contain exactly `count` sizes.
    """
    if len(body) != count * NUMBER.size:
        raise MalformedMessageError(
            f"the response should list the sizes of {count} blobs, but has the wrong length "
            f"({len(body)} bytes)"
        )
    return [None if size == MISSING_SIZE else size for (size,) in NUMBER.iter_unpack(body)]
