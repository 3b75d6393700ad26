"""The decoders of the blob link between nodes."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, Any

from rucket.model.messages.link_frames import FrameReader, FrameWriter, Lane
from rucket.model.messages.link_messages import (
    FROM_CLIENT,
    FROM_SERVER,
    CancelUpload,
    Closing,
    KeepAlive,
    Ping,
    Read,
    Reply,
    Status,
    StoreBatch,
    StorePiece,
    decode_message,
    encode_header,
)
from rucket.model.messages.replica_messages import MalformedMessageError
from tests.fuzz.decoder import Decoder

if TYPE_CHECKING:
    import msgspec

_ID = bytes(range(16))


def _decoder(name: str, decoder: msgspec.msgpack.Decoder[Any], *headers: Any) -> Decoder:
    def check(data: bytes) -> None:
        with suppress(MalformedMessageError):
            for message in FrameReader().feed(memoryview(data)):
                header, body = decode_message(decoder, message)
                assert decode_message(decoder, encode_header(header) + body) == (header, body)

    frames = FrameWriter()
    for number, header in enumerate(headers):
        frames.add(Lane(number % len(Lane)), (encode_header(header), b"body"))
    return Decoder(name, check, (b"".join(frames.take()),))


BLOB_LINK = (
    _decoder(
        "link-requests",
        FROM_CLIENT,
        Ping(1),
        StoreBatch(2, "trace"),
        StorePiece(3, 3, _ID, 4, crc=7),
        CancelUpload(3),
        Read(4, _ID, 1, 2),
        Read(5, _ID, 1, 2, is_streamed=True),
    ),
    _decoder(
        "link-replies",
        FROM_SERVER,
        Reply(1, Status.MISSING, 9, 7),
        Reply(2, piece=(3, 4)),
        KeepAlive(),
        Closing(),
    ),
)
