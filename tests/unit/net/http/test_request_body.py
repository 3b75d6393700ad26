"""Bodies on their way in."""

from __future__ import annotations

from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rucket.net.http.chunk_framing import LINES_PER_STEP_MAX, METADATA_BYTES_MAX, MalformedBodyError
from rucket.net.http.request_body import (
    BULK_BUFFER_BYTES,
    LARGE_BUFFER_BYTES,
    SMALL_BUFFER_BYTES,
    BufferedBody,
    ChunkedBody,
    SizedBody,
)
from rucket.service.data.upload_memory import UploadMemory

MIB = 1024 * 1024


def fill(body: BufferedBody, data: bytes, step: int) -> list[bytes]:
    """What `body` hands out of `data`, which the kernel writes `step` bytes at a time."""
    pieces, position = [], 0
    while not body.has_ended or body.has_data:
        while not body.is_ready:
            space = body.space()
            size = min(len(space), step, len(data) - position)
            space[:size] = data[position : position + size]
            space.release()
            body.advance(size)
            position += size
        pieces.append(bytes(body.take()))
    return pieces


class TestSizedBody:
    """A body of known length."""

    @given(size=st.integers(1, 3 * MIB), step=st.integers(1000, 2 * MIB))
    def test_all_bytes_arrive_in_order(self, size: int, step: int) -> None:
        """In pieces that are full but for the last."""
        data = bytes(range(251)) * (size // 251 + 1)

        pieces = fill(SizedBody(size, UploadMemory()), data, step)

        assert b"".join(pieces) == data[:size]
        assert all(len(piece) == LARGE_BUFFER_BYTES for piece in pieces[:-1])

    @pytest.mark.parametrize("size", [SMALL_BUFFER_BYTES + 175, LARGE_BUFFER_BYTES + 1526])
    def test_chunk_signatures_need_no_extra_piece(self, size: int) -> None:
        assert len(fill(SizedBody(size, UploadMemory()), bytes(size), MIB)) == 1

    def test_announcing_costs_nothing(self) -> None:
        """A large buffer is for those who have sent something."""
        body = SizedBody(5 * 1024 * MIB, UploadMemory())

        assert len(body.space()) == SMALL_BUFFER_BYTES

    def test_large_buffers_are_counted(self) -> None:
        """Who comes too late gets small ones; each is given back."""
        room = UploadMemory(3 * MIB // 2)
        first, second = SizedBody(3 * MIB, room), SizedBody(3 * MIB, room)
        for body in (first, second):
            body.advance(len(body.space()))

        assert len(first.space()) == LARGE_BUFFER_BYTES - SMALL_BUFFER_BYTES
        assert second.is_ready
        first.discard()
        assert room.held_bytes == 0

    def test_what_came_with_the_head_is_taken_from_there(self) -> None:
        """And what follows it is left: that is the next request."""
        data = bytearray(b"bodyGET /")
        body = SizedBody(4, UploadMemory())

        body.feed(data)

        assert body.has_ended
        assert body.take() == b"body"
        assert data == b"GET /"

    def test_a_part_of_a_piece_can_be_had(self) -> None:
        """Where a client is slow."""
        body = SizedBody(100, UploadMemory())
        body.feed(bytearray(b"abc"))

        assert not body.is_ready
        assert body.has_data
        assert body.take() == b"abc"
        assert fill(body, b"d" * 97, 10) == [b"d" * 97]


class TestChunkedBody:
    """A body in chunks."""

    @given(
        chunks=st.lists(st.binary(min_size=1, max_size=300), max_size=6),
        step=st.integers(1, 50),
        trailer=st.sampled_from([b"", b"x-a: b\r\n"]),
    )
    def test_chunks_are_put_together(self, chunks: list[bytes], step: int, trailer: bytes) -> None:
        """However they come in."""
        wire = b"".join(b"%x\r\n%s\r\n" % (len(chunk), chunk) for chunk in chunks)
        wire += b"0\r\n" + trailer + b"\r\n"
        body = ChunkedBody()
        taken = b""
        for start in range(0, len(wire), step):
            assert not body.has_ended
            body.feed(bytearray(wire[start : start + step]))
            taken += body.take()

        assert body.has_ended
        assert taken == b"".join(chunks)

    @pytest.mark.parametrize(
        "wire", [b"x\r\n", b"3\r\nabcd", b"3\nabc\n", b"f" * 20 + b"\r\n", b"-1\r\n"]
    )
    def test_what_is_no_chunk_is_refused(self, wire: bytes) -> None:
        """It could hide another request."""
        with pytest.raises(MalformedBodyError):
            ChunkedBody().feed(bytearray(wire))

    def test_what_follows_is_not_part_of_it(self) -> None:
        """Nor is it understood as anything."""
        body = ChunkedBody()

        body.feed(bytearray(b"1\r\na\r\n0\r\n\r\n\0\0\0"))

        assert body.has_ended
        assert body.take() == b"a"

    @pytest.mark.parametrize(
        ("start", "filler"),
        [(b"1;", b"a"), (b"", b"0"), (b"0\r\nx: ", b"a"), (b"0\r\n", b"x: a\r\n")],
        ids=["extension", "zeros", "one trailer", "many trailers"],
    )
    def test_extensions_and_trailers_are_bounded(self, start: bytes, filler: bytes) -> None:
        body = ChunkedBody()
        data = bytearray(start + filler * (METADATA_BYTES_MAX // len(filler) - 10))
        while data:
            body.feed(data)

        with pytest.raises(MalformedBodyError, match="too long"):
            body.feed(bytearray(filler * 20))

    def test_tiny_chunks_are_decoded_in_steps(self) -> None:
        body, data = ChunkedBody(), bytearray(b"1\r\na\r\n" * LINES_PER_STEP_MAX + b"1\r\nb\r\n")

        body.feed(data)

        assert (body.take(), data) == (b"a" * LINES_PER_STEP_MAX, b"1\r\nb\r\n")


def _body_and_wire(
    data: bytes, chunk_bytes: int | None, memory: UploadMemory
) -> tuple[BufferedBody, bytes]:
    if chunk_bytes is None:
        return SizedBody(len(data), memory), data
    chunks = [data[start : start + chunk_bytes] for start in range(0, len(data), chunk_bytes)]
    wire = b"".join(b"%x\r\n%s\r\n" % (len(chunk), chunk) for chunk in [*chunks, b""])
    return ChunkedBody(memory), wire


@pytest.mark.parametrize("chunk_bytes", [None, 32 * 1024, MIB + 10])
class TestBufferSizes:
    @pytest.mark.parametrize(
        ("budget_bytes", "sizes"),
        [
            (256 * MIB, [LARGE_BUFFER_BYTES, BULK_BUFFER_BYTES]),
            (2 * MIB, [LARGE_BUFFER_BYTES] * 5),
            (MIB, [SMALL_BUFFER_BYTES] * 70),
        ],
    )
    def test_buffers_shrink_under_memory_pressure(
        self, chunk_bytes: int | None, budget_bytes: int, sizes: list[int]
    ) -> None:
        data, memory = Random(1).randbytes(11 * MIB // 2 - 100), UploadMemory(budget_bytes)
        body, wire = _body_and_wire(data, chunk_bytes, memory)

        pieces = fill(body, wire, 200_001)
        body.discard()

        assert b"".join(pieces) == data
        assert [len(piece) for piece in pieces[: len(sizes)]] == sizes
        assert memory.held_bytes == 0

    def test_a_bulk_buffer_is_charged_until_more_is_requested(
        self, chunk_bytes: int | None
    ) -> None:
        memory = UploadMemory()
        body, wire = _body_and_wire(bytes(7 * MIB), chunk_bytes, memory)
        pending = bytearray(wire)
        for _ in range(2):
            body.feed(pending)
            body.take()

        assert memory.held_bytes == BULK_BUFFER_BYTES
        body.feed(bytearray())
        assert memory.held_bytes == 0

    def test_a_client_that_pauses_gets_a_small_buffer_again(self, chunk_bytes: int | None) -> None:
        memory = UploadMemory()
        body, wire = _body_and_wire(bytes(7 * MIB), chunk_bytes, memory)
        pending = bytearray(wire[: 2 * MIB])
        for _ in range(2):
            body.feed(pending)
            body.take()
        body.feed(pending)

        assert len(body.space()) == SMALL_BUFFER_BYTES
        assert memory.held_bytes == 0
