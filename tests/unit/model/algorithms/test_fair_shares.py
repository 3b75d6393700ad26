"""Dividing a limit among users."""

import random

import pytest

from rucket.model.algorithms.fair_shares import FairShares


def fill(shares, user, **options):
    count = 0
    while shares.allows(user, **options):
        shares.add(user)
        count += 1
    return count


def test_a_single_user_gets_all_but_the_headroom_and_the_reserve():
    shares = FairShares(512)

    assert fill(shares, "ann") == 464
    assert fill(shares, "bob") >= 16
    assert fill(shares, "carol") >= 4
    assert fill(shares, "root", is_administrator=True) >= 16
    assert shares.total == 512


def test_any_number_of_users_leave_the_reserve_free():
    shares = FairShares(512)
    for number in range(1000):
        fill(shares, f"user-{number}")

    assert fill(shares, "root", is_administrator=True) == 16


@pytest.mark.parametrize("users", ["ab", "abcd"])
def test_greedy_users_converge_to_equal_shares_even_if_the_largest_always_asks_first(users):
    shares, rng = FairShares(512), random.Random(0)
    for _ in range(5000):
        for user in users:
            fill(shares, user)
        shares.release(rng.choices(list(shares.held), list(shares.held.values()))[0])

    assert min(shares.held.values()) >= 0.95 * 464 / len(users)


def test_a_tiny_limit_is_available_in_full_and_has_spares_beyond_it():
    shares = FairShares(8, spare_min=2)

    assert fill(shares, "ann") == 8
    assert fill(shares, "bob") == 1
    assert fill(shares, "root", is_administrator=True) == 3


def test_a_limit_of_zero_admits_nobody():
    assert not FairShares(0, spare_min=2).allows("root", is_administrator=True)


def test_untracked_use_counts_as_another_user():
    shares = FairShares(512)

    assert fill(shares, "ann", untracked=464) >= 16
    shares.release("ann", shares.total)
    assert shares.held == {}
