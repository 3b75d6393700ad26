"""Fragments of which some are enough."""

from __future__ import annotations

import itertools
import random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rucket.cluster.erasure import (
    HEADER_SIZE_BYTES,
    STRIPE_SIZE_BYTES,
    Coder,
    Profile,
    parse_profile,
    profile_for,
)
from rucket.model.errors import CorruptionError

LARGE = Profile(8, 4)


def test_every_loss_of_twelve_fragments_is_borne_or_refused() -> None:
    """All 4,095."""
    coder, stripe = Coder(LARGE), random.Random(1).randbytes(1000)
    pieces = coder.encode(stripe)
    for lost_count in range(1, 13):
        for left in itertools.combinations(pieces, 12 - lost_count):
            if lost_count <= LARGE.parity_count:
                assert coder.decode(left) == stripe
            else:
                with pytest.raises(CorruptionError):
                    coder.decode(left)


@given(
    st.sampled_from([Profile(2, 2), Profile(3, 2), LARGE]),
    st.integers(1, 3 * STRIPE_SIZE_BYTES + 5)
    | st.sampled_from([1, 2, 3]).map(STRIPE_SIZE_BYTES.__mul__),
)
def test_the_size_of_a_blob_follows_from_a_fragment(profile: Profile, size_bytes: int) -> None:
    """And that of a fragment from the blob."""
    coder = Coder(profile)
    sizes = [STRIPE_SIZE_BYTES] * (size_bytes // STRIPE_SIZE_BYTES)
    sizes += [size_bytes % STRIPE_SIZE_BYTES] if size_bytes % STRIPE_SIZE_BYTES else []
    fragment_size_bytes = sum(coder.piece_size_bytes(each) for each in sizes)
    assert coder.fragment_size_bytes(size_bytes) == fragment_size_bytes
    offset, last_size_bytes = coder.last_piece(fragment_size_bytes)
    assert offset + last_size_bytes == fragment_size_bytes
    last = coder.encode(bytes(sizes[-1]))[-1]
    assert len(last) == last_size_bytes
    assert coder.blob_size_bytes(fragment_size_bytes, last[:HEADER_SIZE_BYTES]) == size_bytes


def test_a_lost_piece_is_made_again() -> None:
    """The same to the byte."""
    coder = Coder(Profile(3, 2))
    pieces = coder.encode(b"some bytes")
    for number, piece in enumerate(pieces):
        assert coder.rebuild([each for each in pieces if each is not piece][:3], number) == piece
        assert coder.parse_header(piece) == (number, 10)


@pytest.mark.parametrize("header", [b"", b"x" * 80])
def test_what_is_no_piece_is_refused(header: bytes) -> None:
    """Clearly."""
    with pytest.raises(CorruptionError, match="a fragment"):
        Coder(LARGE).parse_header(header)


@pytest.mark.parametrize(
    ("node_count", "profile"),
    [(3, None), (4, "2+2"), (5, "3+2"), (7, "5+2"), (10, "8+2"), (12, "8+4"), (40, "8+4")],
)
def test_fewer_nodes_have_fewer_fragments(node_count: int, profile: str | None) -> None:
    """Two more than are needed at least."""
    found = profile_for(LARGE, node_count)
    assert (None if found is None else str(found)) == profile


@pytest.mark.parametrize("text", ["8", "8+1", "+", "eight+4", "17+4", "8+4+2"])
def test_what_is_no_profile_is_refused(text: str) -> None:
    """With an example."""
    with pytest.raises(ValueError, match=r"such as 8\+4"):
        parse_profile(text)


def _fragments(coder: Coder, *stripe_sizes: int) -> list[memoryview]:
    source = random.Random(1)
    stripes = [coder._driver.encode(source.randbytes(size)) for size in stripe_sizes]
    return [memoryview(b"".join(pieces)) for pieces in zip(*stripes, strict=True)]


# With one byte missing, the last pieces are as long as full pieces but have other headers.
@pytest.mark.parametrize("last_bytes", [1, STRIPE_SIZE_BYTES - 1, STRIPE_SIZE_BYTES])
@pytest.mark.parametrize("profile", [Profile(3, 2), LARGE])
def test_runs_of_several_fragments_are_rebuilt_exactly(profile: Profile, last_bytes: int) -> None:
    coder = Coder(profile)
    fragments = _fragments(coder, STRIPE_SIZE_BYTES, STRIPE_SIZE_BYTES, last_bytes)
    for seed in range(3):
        numbers = random.Random(seed).sample(range(len(fragments)), len(fragments))
        kept, lost = numbers[: profile.data_count], numbers[profile.data_count :]

        built = coder.rebuild_runs([fragments[each] for each in kept], lost)

        assert list(map(bytes, built)) == [bytes(fragments[each]) for each in lost]


def test_a_run_with_an_invalid_later_header_is_refused() -> None:
    coder = Coder(Profile(2, 2))
    first, second, *_ = _fragments(coder, STRIPE_SIZE_BYTES, STRIPE_SIZE_BYTES)
    damaged = memoryview(bytearray(second))
    damaged[coder.full_piece_size_bytes :][:HEADER_SIZE_BYTES] = bytes(HEADER_SIZE_BYTES)

    with pytest.raises(CorruptionError):
        coder.rebuild_runs([first, damaged], [2])


def test_a_coder_keeps_no_headers_from_a_simulation(monkeypatch: pytest.MonkeyPatch) -> None:
    coder = Coder(LARGE)
    for size_bytes in (2048, STRIPE_SIZE_BYTES):
        monkeypatch.setattr("rucket.cluster.erasure.STRIPE_SIZE_BYTES", size_bytes)

        assert coder.parse_header(coder.encode(bytes(size_bytes))[0]) == (0, size_bytes)
