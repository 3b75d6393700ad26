"""Patterns, beside the slow and obvious way to match them."""

import time

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rucket.policy.wildcards import Pattern

_TEXTS = st.text("ab/\n", max_size=8)


def _matches(pattern, text):
    """By trying everything."""
    if not pattern:
        return not text
    if pattern[0] == "*":
        return any(_matches(pattern[1:], text[start:]) for start in range(len(text) + 1))
    return bool(text) and pattern[0] in ("?", text[0]) and _matches(pattern[1:], text[1:])


@given(st.text("ab/*?\n", max_size=8), _TEXTS)
def test_wildcards_fit_what_trying_everything_finds(pattern, text):
    """A star is any text, a question mark one character, a line's end among them."""
    assert Pattern(pattern).matches(text) == _matches(pattern, text)


@pytest.mark.parametrize(
    ("pattern", "text", "fits"),
    [
        ("home/${aws:username}/*", "home/a*b/x", True),
        ("home/${aws:username}/*", "home/aXb/x", False),
        ("${unknown}", "", False),
        ("${unknown, 'all'}", "all", True),
        ("a${*}b${?}${$}", "a*b?$", True),
        ("a${*}b", "axb", False),
    ],
)
def test_variables_stand_for_what_is_known(pattern, text, fits):
    """To the letter: a star in somebody's name is no wildcard."""
    assert Pattern(pattern).matches(text, {"aws:username": "a*b"}.get) == fits


def test_a_policy_of_the_old_version_has_no_variables():
    """There, they are text."""
    assert Pattern("${aws:username}", has_variables=False).matches("${aws:username}")


def test_no_pattern_takes_longer_than_its_text_is_long():
    """Trying everything would take until the end of the world."""
    started_s = time.process_time()
    assert not Pattern("a*" * 500 + "b").matches("a" * 1024)
    assert time.process_time() - started_s < 1
