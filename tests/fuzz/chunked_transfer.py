"""Compares the decoder of the chunked transfer coding with llhttp."""

from __future__ import annotations

from random import Random
from typing import NamedTuple

from rucket.net.http.chunk_framing import (
    LINES_PER_STEP_MAX,
    METADATA_BYTES_MAX,
    MalformedBodyError,
    _new_parser,
    _validate,
)
from rucket.net.http.request_body import ChunkedBody
from tests.fuzz.decoder import Decoder


class Outcome(NamedTuple):
    """The result of decoding. `rest` is the input after the body, or None if the body is open."""

    data: bytes
    rest: bytes | None


class _Collector:
    def __init__(self) -> None:
        self.data = b""
        self.has_ended = False

    def on_body(self, data: bytes) -> None:
        self.data += data

    def on_message_complete(self) -> None:
        self.has_ended = True


def decode_with_llhttp(wire: bytes) -> Outcome | None:
    """Returns None for invalid framing. Feeding single bytes shows where the body ends."""
    collector = _Collector()
    parser = _new_parser(collector)  # This is llhttp alone, after the headers of a request.
    for position in range(len(wire)):
        try:
            _validate(parser, wire[position : position + 1])
        except MalformedBodyError:
            return None
        if collector.has_ended:
            return Outcome(collector.data, wire[position + 1 :])
    return Outcome(collector.data, None)


def decode_in_pieces(wire: bytes, random: Random, piece_bytes_max: int) -> Outcome | None:
    """Decodes like a connection, which mixes direct reads, pending input and early takes."""
    body, data, pending, position = ChunkedBody(), bytearray(), bytearray(), 0
    try:
        while (pending or position < len(wire)) and not body.has_ended:
            piece = wire[position : position + random.randint(1, piece_bytes_max)]
            if pending or random.random() < 0.3:
                pending += piece
            else:
                with body.space() as space:
                    piece = piece[: len(space)]
                    space[: len(piece)] = piece
                pending += body.advance(len(piece))
            position += len(piece)
            body.feed(pending)
            if body.is_ready or random.random() < 0.2:
                data += body.take()
    except MalformedBodyError:
        return None
    rest = bytes(pending) + wire[position:] if body.has_ended else None
    return Outcome(bytes(data + body.take()), rest)


def check_chunked_transfer(wire: bytes) -> None:
    """However the input is split, the verdict, the data and the end of the body are llhttp's."""
    wire = wire[:METADATA_BYTES_MAX]  # llhttp has no limit for extensions and trailers.
    expected, random = decode_with_llhttp(wire), Random(wire)
    for piece_bytes_max in (3, 40, 100_000):
        assert decode_in_pieces(wire, random, piece_bytes_max) == expected, wire


_EXTENSIONS = (b";a", b";a=b", b';a="b c"', b';a="\\"";b=', b";chunk-signature=0f", b';a="\xe9"')
_TRAILERS = (
    b"x-amz-checksum-crc32:AAAAAA==",
    b"a: b ",
    b"a:",
    b" folded",
    b"content-length: 5",
    b"transfer-encoding: chunked",
    b"connection: close, upgrade",
    b"upgrade: h2c",
)
_AFTER = (b"", b"\r\n", b"GET / HTTP/1.1\r\nhost: x\r\n\r\n", b"0\r\n\r\n")
_MISTAKES = (
    *(bytes([each]) for each in b'\r\n\0\t ;="\\:+-_x0fg\x7f\xff'),
    b"",
    b"\r\n",
    b"0x",
    b"f" * 15,
    b"f" * 16,
    b"0" * 17,
)


def generate(random: Random) -> bytes:
    """Returns a body and what follows it. About half of the results have mistakes."""
    wire = b"1\r\na\r\n" * (LINES_PER_STEP_MAX - 2) if random.random() < 0.02 else b""
    for size_bytes in [*random.choices((1, 2, 5, 10, 16, 43), k=random.randrange(4)), 0]:
        wire += random.choice((b"%x", b"%x", b"%X", b"%04x")) % size_bytes
        wire += b"".join(random.choices(_EXTENSIONS, k=random.choice((0, 0, 1, 2)))) + b"\r\n"
        if size_bytes:
            wire += bytes(random.choices(b"0a;\r\n", k=size_bytes)) + b"\r\n"
    trailers = random.choices(_TRAILERS, k=random.choice((0, 0, 1, 3)))
    wire += b"".join(line + b"\r\n" for line in trailers) + b"\r\n" + random.choice(_AFTER)
    for _ in range(random.choice((0, 0, 1, 2))):
        place = random.randrange(len(wire) + 1)
        wire = wire[:place] + random.choice(_MISTAKES) + wire[place + random.randrange(3) :]
    return wire


CHUNKED_TRANSFER = [
    Decoder(
        "chunked-transfer",
        check_chunked_transfer,
        (
            b"3\r\nabc\r\nA\r\n0123456789\r\n0\r\n\r\nGET / HTTP/1.1\r\n\r\n",
            b'003;a=b;c="d\\"e"\r\nabc\r\n0;f\r\nx-amz-checksum-crc32: AAAAAA==\r\ng:\r\n\r\n',
        ),
    )
]
