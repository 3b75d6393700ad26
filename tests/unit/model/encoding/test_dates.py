"""Dates as documents have them."""

import pytest

from rucket.model.encoding.dates import parse_iso8601


@pytest.mark.parametrize(
    "text",
    ["2026-01-01", "2026-01-01T00:00:00Z", " 2026-01-01T01:00:00.000+01:00", "20260101T000000Z"],
)
def test_a_date_is_read_as_iso_8601_has_it(text):
    """With a time or without, in any zone."""
    assert parse_iso8601(text) == 1_767_225_600_000


@pytest.mark.parametrize(
    "text", ["", "2026-01-01 00:00:00", "2026-13-01", "tomorrow", "1767225600"]
)
def test_what_is_no_date_is_none(text):
    """Python's own way to write one is none either."""
    assert parse_iso8601(text) is None
