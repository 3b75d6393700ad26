"""Fuzzes the frame and message parsers of the blob link."""

from __future__ import annotations

from contextlib import suppress
from itertools import cycle

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rucket.model.messages.link_frames import (
    FRAME_HEADER,
    MESSAGE_SIZE_BYTES_MAX,
    PAYLOAD_SIZE_BYTES_MAX,
    FrameReader,
    FrameWriter,
    Lane,
)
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

ID = bytes(range(16))
ENCODED = {
    Ping(1): "0003920101",
    StoreBatch(2, "t"): "0005930202a174",
    StorePiece(4, 3, ID, 9, crc=7): f"001a98030403c410{ID.hex()}09c207a0",
    CancelUpload(3): "0003920403",
    Read(5, ID, 1, 2, is_streamed=True): f"0019970505c410{ID.hex()}0102a0c3",
    Reply(5, Status.MISSING, 9, 7): "0007960605010907c0",
    Reply(5, Status.OK, 9, 7, (1, 2)): "0009960605000907920102",
    KeepAlive(): "00029107",
    Closing(): "00029108",
}

_CUTS = st.lists(st.sampled_from([1, 2, 8, 9, 10, 1000]), max_size=20)
_SIZES = st.sampled_from([1, 9, 100, *(PAYLOAD_SIZE_BYTES_MAX + more for more in (-1, 0, 1, 999))])
_NUMBERS = st.integers(0, 12) | st.sampled_from([MESSAGE_SIZE_BYTES_MAX + 1, 2**32 - 1])
_JUNK = st.builds(FRAME_HEADER.pack, st.integers(0, 4), _NUMBERS, _NUMBERS) | st.binary(max_size=12)


def _read(stream: bytes, cuts: list[int]) -> list[bytearray]:
    reader, view, messages = FrameReader(), memoryview(stream), []
    for size_bytes in cycle([*cuts, 100_000]):
        if not view:
            break
        messages += reader.feed(view[:size_bytes])
        view = view[size_bytes:]
    return messages


@pytest.mark.thorough
@given(st.lists(st.tuples(st.sampled_from(Lane), _SIZES, st.booleans()), max_size=8), _CUTS)
def test_messages_arrive_intact_and_in_the_order_of_their_lane(
    sent: list[tuple[Lane, int, bool]], cuts: list[int]
) -> None:
    writer, buffers, expected = FrameWriter(), [], []
    for number, (lane, size_bytes, takes) in enumerate(sent):
        parts = (bytes([lane]), b"", bytes([number]) * (size_bytes - 1))
        writer.add(lane, parts)
        expected.append(b"".join(parts))
        buffers += writer.take() if takes else []
    while writer.queued_bytes:
        buffers += writer.take()

    received = _read(b"".join(buffers), cuts)

    assert sorted(received, key=lambda it: it[0]) == sorted(expected, key=lambda it: it[0])


@pytest.mark.thorough
@given(st.lists(_JUNK, max_size=12).map(b"".join), _CUTS)
def test_any_bytes_parse_the_same_however_they_are_cut(stream: bytes, cuts: list[int]) -> None:
    def outcome(cuts: list[int]) -> list[bytearray] | str:
        try:
            return _read(stream, cuts)
        except MalformedMessageError as error:
            return str(error)

    assert outcome(cuts) == outcome([])


@pytest.mark.parametrize(
    "stream",
    [
        FRAME_HEADER.pack(len(Lane), 1, 1),
        FRAME_HEADER.pack(0, MESSAGE_SIZE_BYTES_MAX + 1, 1),
        FRAME_HEADER.pack(0, 1, 0),
        FRAME_HEADER.pack(0, 1, 2),
        FRAME_HEADER.pack(0, MESSAGE_SIZE_BYTES_MAX, PAYLOAD_SIZE_BYTES_MAX + 1),
        FRAME_HEADER.pack(0, 3, 1) + b"x" + FRAME_HEADER.pack(0, 4, 1),
        FRAME_HEADER.pack(0, 3, 1) + b"x" + FRAME_HEADER.pack(0, 3, 3),
    ],
)
def test_an_invalid_frame_is_rejected_before_its_payload(stream: bytes) -> None:
    with pytest.raises(MalformedMessageError):
        _read(stream, [])


@given(st.sampled_from(list(ENCODED.values())), st.integers(0, 30), st.binary(max_size=6))
def test_a_damaged_header_is_decoded_or_rejected(valid: str, at: int, junk: bytes) -> None:
    message = bytearray.fromhex(valid)
    message[at : at + max(1, len(junk))] = junk
    for decoder in (FROM_CLIENT, FROM_SERVER):
        with suppress(MalformedMessageError):
            header, _ = decode_message(decoder, message)
            assert decode_message(decoder, encode_header(header))[0] == header


def test_the_encoding_of_the_headers_is_stable() -> None:
    assert {header: encode_header(header).hex() for header in ENCODED} == ENCODED


@pytest.mark.parametrize(
    ("decoder", "encoded", "header"),
    [
        (FROM_CLIENT, f"0018960505c410{ID.hex()}0102a0", Read(5, ID, 1, 2)),
        (FROM_SERVER, "0006950605010907", Reply(5, Status.MISSING, 9, 7)),
        (FROM_SERVER, "0008970605010907c001", Reply(5, Status.MISSING, 9, 7)),
    ],
)
def test_headers_of_other_releases_may_have_fewer_or_more_fields(decoder, encoded, header) -> None:
    assert decode_message(decoder, bytes.fromhex(encoded))[0] == header
