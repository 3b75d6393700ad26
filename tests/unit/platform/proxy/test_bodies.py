"""Tests that body transformations do not depend on how the network splits the data."""

import itertools
from contextlib import nullcontext

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rucket_platform.proxy.bodies import Disconnect, PayloadDecoder, damage
from rucket_platform.proxy.rules import Fault, Rule

CHUNKED = {"x-amz-content-sha256": "STREAMING-UNSIGNED-PAYLOAD-TRAILER"}


def split(data, size):
    return [data[start : start + size] for start in range(0, len(data), size)]


async def stream(pieces):
    for piece in pieces:
        yield piece


@given(st.lists(st.binary(min_size=1)), st.integers(1, 40), st.sampled_from([b"", b";sig=ab"]))
def test_aws_chunked_is_decoded(chunks, size, extension):
    encoded = b"".join(b"%x%s\r\n%s\r\n" % (len(chunk), extension, chunk) for chunk in chunks)
    pieces = split(encoded + b"0\r\nx-amz-checksum-crc32:AAAAAA==\r\n\r\n", size)

    assert b"".join(map(PayloadDecoder(CHUNKED).decode, pieces)) == b"".join(chunks)


@given(st.lists(st.sampled_from([b"1", b"f", b"0", b";", b"\r\n", b"\n", b"\xff"])))
def test_invalid_framing_decodes_the_same_in_pieces(pieces):
    whole = PayloadDecoder(CHUNKED).decode(b"".join(pieces))

    assert b"".join(map(PayloadDecoder(CHUNKED).decode, pieces)) == whole


@pytest.mark.parametrize("fault", [Fault.TRUNCATE, Fault.CORRUPT])
async def test_damage_happens_at_the_offset(fault):
    for size, offset in itertools.product(range(1, 8), [None, *range(8)]):
        body = damage(stream(split(b"000000", size)), Rule(fault, offset_bytes=offset), 6)
        received = b""
        with pytest.raises(Disconnect) if fault is Fault.TRUNCATE else nullcontext():
            async for piece in body:
                received += piece

        intact = b"0" * (3 if offset is None else min(offset, 5))
        assert received == (intact if fault is Fault.TRUNCATE else (intact + b"1").ljust(6, b"0"))
