"""The messages with which a node asks which packed blobs a peer holds. Performs no I/O.

::

    POST  /copies/packed   IDs   a byte for each ID: 1 if the node holds the blob, otherwise 0

"""

from __future__ import annotations

import struct
from itertools import compress
from typing import TYPE_CHECKING, Final

from rucket.model.messages.replica_messages import MalformedMessageError
from rucket.model.names import ID_SIZE_BYTES, BlobId

if TYPE_CHECKING:
    from collections.abc import Container, Sequence

PACKED_IDS_PER_REQUEST_MAX: Final = 32 * 1024
SEGMENTS_PER_REQUEST_MAX: Final = 128
"""Checking this many segments takes a few seconds on a hard disk with a cold cache."""

_ID: Final = struct.Struct(f"{ID_SIZE_BYTES}s")


def decode_packed_ids(body: bytes | bytearray) -> list[BlobId]:
    """Decodes a request, which consists of concatenated IDs.

    Raises:
        MalformedMessageError: The body is truncated.
    """
    if len(body) % ID_SIZE_BYTES:
        raise MalformedMessageError(
            f"the request body has an invalid size of {len(body)} bytes. It must contain blob IDs "
            f"of {ID_SIZE_BYTES} bytes each"
        )
    return [each for (each,) in _ID.iter_unpack(body)]


def encode_held(blob_ids: Sequence[BlobId], held: Container[BlobId]) -> bytes:
    """Encodes the response to a request for `blob_ids`."""
    return bytes(map(held.__contains__, blob_ids))


def decode_held(body: bytes, blob_ids: Sequence[BlobId]) -> list[BlobId]:
    """Decodes the output of `encode_held`.

    Raises:
        MalformedMessageError: The response does not match the request.
    """
    if len(body) != len(blob_ids) or body.translate(None, b"\0\1"):
        raise MalformedMessageError(
            f"the response does not contain a 0 or a 1 for each of {len(blob_ids)} blobs"
        )
    return list(compress(blob_ids, body))
