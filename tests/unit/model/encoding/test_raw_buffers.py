"""Copies that release the GIL."""

import random

import pytest

from rucket.model.encoding.raw_buffers import fill

LARGE = random.Random(1).randbytes(300_000)


def test_small_and_large_parts_are_copied_in_order():
    parts = [b"abc", LARGE, bytearray(), memoryview(LARGE)[7:], b"z"]
    target = bytearray(sum(map(len, parts)) + 1)

    fill(memoryview(target), parts)

    assert target == b"".join(parts) + b"\0"


def test_a_large_part_is_never_copied_past_the_end_or_into_immutable_bytes():
    with pytest.raises(ValueError, match="different structures"):
        fill(memoryview(bytearray(len(LARGE))), [b"a", LARGE])
    with pytest.raises(TypeError, match="read-only"):
        fill(memoryview(bytes(len(LARGE))), [LARGE])
