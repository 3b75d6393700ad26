"""The messages of the blob link, a persistent connection between two nodes. Performs no I/O.

A client opens the link by upgrading ``GET /copies/link`` to `PROTOCOL`. Both sides then exchange
messages in frames (`rucket.model.messages.link_frames`). A bulk connection carries the same
messages without frames (`rucket.model.messages.bulk_handshake`).

::

    message = header size (u16, big-endian), header (a MessagePack array), body

Each request has a `call` number and gets exactly one `Reply`, in any order. A client limits the
size of its unanswered requests, which bounds the memory on both sides.

Every release ignores additional fields at the end of a header, and uses defaults for missing ones.
"""

from __future__ import annotations

import enum
import struct
from typing import Annotated, Final

import msgspec

from rucket.model.encoding.decoders import msgpack_decoder
from rucket.model.messages.link_frames import Lane
from rucket.model.messages.replica_messages import PATH, READ_SIZE_BYTES_MAX, MalformedMessageError
from rucket.model.names import ID_SIZE_BYTES
from rucket.model.records import UNDECODABLE

LINK_PATH: Final = f"{PATH}/link"
PROTOCOL: Final = "rucket-link/1"

WINDOW_BYTES: Final = 16 * 1024 * 1024
"""The size of the flow control window.

A client stops sending writes in a lane while this many bytes of writes are unacknowledged. The same
limit applies separately to the bytes that the client has requested in pending reads.
"""

CALL_COST_BYTES: Final = 4096
"""The per-request overhead charged to the flow control window, on top of the data size."""

SMALL_TRANSFER_BYTES_MAX: Final = 256 * 1024
"""Larger reads and batches use a bulk connection."""

_HEADER_SIZE: Final = struct.Struct(">H")

_Count = Annotated[int, msgspec.Meta(ge=0)]
_Id = Annotated[bytes, msgspec.Meta(min_length=ID_SIZE_BYTES, max_length=ID_SIZE_BYTES)]


class _Header(msgspec.Struct, array_like=True, frozen=True):
    """The header of a message. A ``trace`` field holds a W3C traceparent or is empty."""


class Ping(_Header, frozen=True, tag=1):
    """Requests a reply without a body.

    The reply's `size_bytes` is the server's free space (`rucket.model.messages.node_space`) plus 1,
    or 0 if the server has not measured it.
    """

    call: int


class StoreBatch(_Header, frozen=True, tag=2):
    """Asks the server to store a batch of blobs durably.

    The message body contains the blobs, encoded by
    `rucket.model.messages.replica_messages.encode_batch`.
    """

    call: int
    trace: str = ""


class StorePiece(_Header, frozen=True, tag=3):
    """Appends the body to an upload. All messages of an upload use the same lane.

    Attributes:
        upload: the `call` of the upload's first chunk.
        size_bytes: the size of the whole blob, if it is known.
        is_deferred: whether the server may postpone the write and the reply until the next chunk.
        crc: the CRC32C of the whole blob on the last chunk, and None on all other chunks. The reply
            to the last chunk confirms that the blob is durable.
    """

    call: int
    upload: int
    blob_id: _Id
    size_bytes: _Count | None
    is_deferred: bool = False
    crc: int | None = None
    trace: str = ""


class CancelUpload(_Header, frozen=True, tag=4):
    """Discards an unfinished upload. This message has no reply."""

    upload: int


class Read(_Header, frozen=True, tag=5):
    """Requests the size of a blob and a range of its bytes.

    The range is truncated at the end of the blob.

    Attributes:
        is_streamed: requests `FragmentSource.read_fragment`, whose reply has `Reply.piece`.
    """

    call: int
    blob_id: _Id
    offset: _Count
    size_bytes: Annotated[int, msgspec.Meta(ge=0, le=READ_SIZE_BYTES_MAX)]
    trace: str = ""
    is_streamed: bool = False


@enum.unique
class Status(enum.IntEnum):
    """The outcome of a request. The body of an unsuccessful reply is the reason in UTF-8."""

    OK = 0
    MISSING = 1
    FAILED = 2
    TIMED_OUT = 3


class Reply(_Header, frozen=True, tag=6):
    """The response to a request.

    The response to a read includes the size of the blob and the CRC32C of the returned data.

    Attributes:
        crc: None on an encrypted bulk connection, whose authentication tag covers the same bytes.
        piece: see `StoredBytes.piece`.
    """

    call: int
    status: Status = Status.OK
    size_bytes: _Count = 0
    crc: int | None = 0
    piece: tuple[_Count, _Count] | None = None


class KeepAlive(_Header, frozen=True, tag=7):
    """A keepalive, sent when the sender has no other messages to send."""


class Closing(_Header, frozen=True, tag=8):
    """Announces that the server is stopping, so new requests need another connection."""


ClientMessage = Ping | StoreBatch | StorePiece | CancelUpload | Read | KeepAlive
ServerMessage = Reply | KeepAlive | Closing

FROM_CLIENT: Final[msgspec.msgpack.Decoder[ClientMessage]] = msgpack_decoder(ClientMessage)
FROM_SERVER: Final[msgspec.msgpack.Decoder[ServerMessage]] = msgpack_decoder(ServerMessage)


def encode_header(header: ClientMessage | ServerMessage) -> bytes:
    """Encodes the part of a message that precedes its body."""
    encoded = msgspec.msgpack.encode(header)
    return _HEADER_SIZE.pack(len(encoded)) + encoded


def decode_message[T](
    decoder: msgspec.msgpack.Decoder[T], message: bytes | bytearray | memoryview
) -> tuple[T, memoryview]:
    """Returns the header and the body of a message.

    Raises:
        MalformedMessageError: the header is invalid.
    """
    view = memoryview(message)
    end = _HEADER_SIZE.size + int.from_bytes(view[: _HEADER_SIZE.size], "big")
    if end > len(view):
        raise MalformedMessageError("a message from another node has a truncated header")
    try:
        return decoder.decode(view[_HEADER_SIZE.size : end]), view[end:]
    except UNDECODABLE as error:
        raise MalformedMessageError(
            f"a message from another node has an invalid header: {error}"
        ) from error


def lane_of_read(size_bytes: int) -> Lane:
    """Chooses the lane in which to reply to a read request."""
    return Lane.SMALL if size_bytes <= SMALL_TRANSFER_BYTES_MAX else Lane.BULK
