"""Policies compare version IDs as text, so each version must have only one spelling."""

import pytest

from rucket.model.errors import InvalidArgument
from rucket.model.identifiers.version_ids import format_version_id, parse_version_id


@pytest.mark.parametrize(("usual", "other"), ["-+", "_/"])
def test_the_standard_alphabet_is_refused(usual, other):
    text = format_version_id(1, b"\xfb\xef\xff" * 5 + b"\xfe", is_null_version=False)
    assert parse_version_id(text).hlc == 1

    with pytest.raises(InvalidArgument):
        parse_version_id(text.replace(usual, other))
