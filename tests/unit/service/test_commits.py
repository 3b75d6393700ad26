"""What ids of commands say besides being new, and errors of outcomes."""

from __future__ import annotations

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rucket.model.errors import BucketNotEmpty, ConditionalRequestConflict
from rucket.model.identifiers.commit_ids import is_unreplicated_id, rank_of, unreplicated_id
from rucket.service.commits import committed, committed_or_conflicted, new_commit_id
from rucket.state.outcomes import Committed, Conflicted, Rejected
from tests.unit.fakes import FakeRandom
from tests.unit.service.world import World

_REGIONS = ("eu", "us", "asia")


def _new_id(seed: int, rank: int | None = None, *, is_replicated: bool = True) -> bytes:
    gateway = World().gateway
    settings = replace(gateway.settings, region_rank=rank)
    gateway = replace(gateway, random=FakeRandom(seed), settings=settings)
    return new_commit_id(gateway, is_replicated=is_replicated)


@given(st.integers(0, 1000), st.sampled_from(_REGIONS))
def test_an_id_begins_with_the_rank_of_its_region(seed: int, region: str) -> None:
    """All else of it is random."""
    token = FakeRandom(seed).token_bytes(16).hex()

    assert _new_id(seed).hex() == token
    first = {"us": "d", "eu": "e", "asia": "f"}[region]
    assert _new_id(seed, rank_of(region, _REGIONS)).hex() == first + token[1:]


@given(st.binary(min_size=16, max_size=16))
def test_an_id_says_that_its_command_is_not_replicated(commit_id: bytes) -> None:
    """And none says so by itself."""
    assert is_unreplicated_id(unreplicated_id(commit_id))
    assert not is_unreplicated_id(commit_id)


@pytest.mark.parametrize(
    ("rank", "expected"),
    [(None, "cd072cd8be6f9f62daa10d32d6e884ca"), (14, "ed072cd8be6f9f623752f82ff1f509d7")],
)
def test_ids_that_are_not_replicated_are_known_to_earlier_releases(
    rank: int | None, expected: str
) -> None:
    """Logs and indexes have such."""
    assert _new_id(0, rank, is_replicated=False).hex() == expected


def test_a_rejection_becomes_the_error_of_its_code() -> None:
    """Message and details come along."""
    with pytest.raises(BucketNotEmpty) as caught:
        committed(Rejected("BucketNotEmpty", "why", {"BucketName": "b"}))

    assert caught.value.message == "why"
    assert caught.value.details == {"BucketName": "b"}


def test_what_was_committed_is_handed_on() -> None:
    """The outcome itself."""
    assert committed(Committed(5)) == Committed(5)


def test_a_conflict_is_an_error_only_for_those_who_do_not_look_again() -> None:
    """Others get it as it is."""
    assert committed_or_conflicted(Conflicted()) == Conflicted()
    with pytest.raises(ConditionalRequestConflict):
        committed(Conflicted())
