"""A request for a range of an object does not walk or decode all of the object's parts."""

import sys

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rucket.model.algorithms.weighted_cache import WeightedCache
from rucket.model.objects.encryption import stream_size_bytes
from rucket.model.objects.part_lookup import find_part
from rucket.model.records import Content, Extent, ObjectMetadata, PartSummary
from rucket.service.data.reading import ByteSpan, blob_spans
from rucket.service.encryption.key_ring import new_data_key
from rucket.service.encryption.object_encryption import ObjectOpener
from rucket.state.rows import CONTENT, OBJECT, decode_version
from tests.unit.fakes import FakeRandom

PART_BYTES = 100
KEY = new_data_key(FakeRandom())


def row(count, size_bytes=PART_BYTES):
    ids = [number.to_bytes(16) for number in range(count)]
    parts = tuple(PartSummary(2 * n + 1, PART_BYTES, None, each) for n, each in enumerate(ids))
    metadata = ObjectMetadata(b"", 0, count * PART_BYTES, "etag", "owner", parts=parts)
    content = Content(extents=tuple(Extent(each, size_bytes) for each in ids))
    return OBJECT.encode(metadata), CONTENT.encode(content)


def executed_lines(work):
    count, previous = 0, sys.gettrace()

    def trace(*_):
        nonlocal count
        count += 1
        return trace

    sys.settrace(trace)
    try:
        work()
    finally:
        sys.settrace(previous)
    return count


@pytest.mark.parametrize("is_encrypted", [False, True])
def test_the_cost_of_a_range_does_not_grow_with_the_part_count(is_encrypted):
    sealed_bytes = stream_size_bytes(PART_BYTES, KEY.chunk_size_bytes)

    def cost(count):
        stored = row(count, sealed_bytes if is_encrypted else PART_BYTES)

        def read_last_part():
            metadata, content = decode_version(*stored)
            _, offset = find_part(metadata.parts, 2 * count - 1)
            find = ObjectOpener(KEY, metadata).blob_spans if is_encrypted else blob_spans
            spans = find(content, ByteSpan(offset - 1, 2))
            assert [int.from_bytes(each.blob_id) for each in spans] == [count - 2, count - 1]

        read_last_part()
        return executed_lines(read_last_part)

    assert cost(10_000) <= cost(200) + 20


def test_a_large_row_is_decoded_once_and_never_mistaken_for_a_similar_row():
    value, attachment = row(1000)
    first = decode_version(value, attachment)
    again = decode_version(bytes(bytearray(value)), bytes(bytearray(attachment)))
    moved = attachment.replace((500).to_bytes(16), b"m" * 16)

    assert (again[0] is first[0], again[1] is first[1]) == (True, True)
    assert decode_version(value, moved)[1].extents[500].blob_id == b"m" * 16
    assert find_part(first[0].parts, 2) is None


@pytest.mark.thorough
@given(st.lists(st.integers(0, 3), min_size=30, max_size=40), st.data())
def test_the_spans_hold_exactly_the_requested_bytes(sizes, data):
    extents = tuple(Extent(bytes([n]), size, 7) for n, size in enumerate(sizes))
    places = [(each.blob_id, 7 + n) for each in extents for n in range(each.size_bytes)]
    start = data.draw(st.integers(0, len(places)))
    end = data.draw(st.integers(start, len(places)))

    spans = blob_spans(Content(extents=extents), ByteSpan(start, end - start))

    found = [(each.blob_id, each.offset + n) for each in spans for n in range(each.size_bytes)]
    assert found == places[start:end]


def test_the_cache_keeps_what_is_in_use_within_its_weight():
    cache = WeightedCache(100)
    cache.put("used", "value", 10)
    cache.put("too heavy", "value", 51)
    for number in range(100):
        cache.put(number, "value", 10)
        assert cache.get("used") == "value"

    assert [cache.get(key) for key in ("too heavy", 89, 99)] == [None, None, "value"]
