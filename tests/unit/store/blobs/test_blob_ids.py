"""What ids of blobs say."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from rucket.store.blobs.blob_ids import (
    DEVICE_NUMBER_MAX,
    RECORD_ALIGNMENT_BYTES,
    FileOrigin,
    PackedOrigin,
    blob_origin,
    new_file_blob_id,
    packed_blob_id,
)
from tests.unit.fakes import FakeRandom

_DEVICES = st.integers(0, DEVICE_NUMBER_MAX)
_BIRTHS = st.builds(
    PackedOrigin,
    _DEVICES,
    st.binary(min_size=6, max_size=6),
    st.integers(0, (1 << 32) - 1).map(lambda place: place * RECORD_ALIGNMENT_BYTES),
)


@given(_BIRTHS)
def test_an_id_says_where_a_record_was_first_written(birth: PackedOrigin) -> None:
    """Device, segment and place, in 16 bytes."""
    blob_id = packed_blob_id(birth)

    assert len(blob_id) == 16
    assert blob_origin(blob_id) == birth


@given(_DEVICES, st.integers(0, 1000))
def test_an_id_says_on_which_device_a_file_was_first_written(device: int, seed: int) -> None:
    """The rest is random."""
    random = FakeRandom(seed)
    blob_id = new_file_blob_id(device, random)

    assert len(blob_id) == 16
    assert blob_origin(blob_id) == FileOrigin(device)
    assert new_file_blob_id(device, random) != blob_id


@given(_DEVICES, st.integers(0, 1000), st.integers(1, 255))
def test_the_id_of_a_new_blob_is_the_first_drawn_that_belongs_here(
    device: int, seed: int, limit: int
) -> None:
    """So that a node of a cluster keeps the blobs that it takes from clients."""
    draws = FakeRandom(seed)
    expected = draws.token_bytes(10)
    while expected[0] >= limit:
        expected = draws.token_bytes(10)

    blob_id = new_file_blob_id(device, FakeRandom(seed), lambda token: token[0] < limit)

    assert blob_id[2:12] == expected


def test_a_node_that_should_keep_no_blobs_writes_them_all_the_same() -> None:
    """They are moved afterwards."""
    assert blob_origin(new_file_blob_id(0, FakeRandom(), lambda _: False)) == FileOrigin(0)


@given(_BIRTHS, _BIRTHS)
def test_ids_are_ordered_by_device_segment_and_place(
    one: PackedOrigin, other: PackedOrigin
) -> None:
    """So a walk in the order of ids is one through the segments; files come before."""

    def place(birth: PackedOrigin) -> tuple[int, bytes, int]:
        return birth.device_number, birth.segment_id, birth.offset_bytes

    assert (packed_blob_id(one) < packed_blob_id(other)) == (place(one) < place(other))
    assert new_file_blob_id(DEVICE_NUMBER_MAX, FakeRandom()) < packed_blob_id(one)


@given(_BIRTHS, st.integers(0, 127))
def test_an_id_with_a_changed_bit_says_nothing(birth: PackedOrigin, bit: int) -> None:
    """It is taken for one of format 1, which says nothing either."""
    damaged = bytearray(packed_blob_id(birth))
    damaged[bit // 8] ^= 1 << bit % 8

    assert blob_origin(bytes(damaged)) is None
