"""User metadata. Source: S3 User Guide, "Working with object metadata"."""

from __future__ import annotations

import contextlib

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rucket.model.errors import MetadataTooLarge
from rucket.wire.s3.protocol.user_metadata import collect_user_metadata


def test_metadata_is_collected() -> None:
    """Names lose their prefix, empty values stay, other headers aren't metadata."""
    headers = {"x-amz-meta-a": "1", "x-amz-meta-b-c": "", "x-amz-metadata-directive": "COPY"}

    assert collect_user_metadata(headers) == {"a": "1", "b-c": ""}


def test_metadata_has_at_most_2_kib() -> None:
    """Names without the prefix and values, as UTF-8."""
    assert collect_user_metadata({"x-amz-meta-ab": "x" * 2046}) == {"ab": "x" * 2046}
    with pytest.raises(MetadataTooLarge):
        collect_user_metadata({"x-amz-meta-ab": "x" * 2047})
    with pytest.raises(MetadataTooLarge):
        collect_user_metadata({"x-amz-meta-ab": "é" * 1024})


@given(st.dictionaries(st.text(), st.text()))
def test_arbitrary_metadata_only_raises_metadata_too_large(headers: dict[str, str]) -> None:
    """Whatever the headers hold, the answer is metadata or that S3 error."""
    prefixed = {f"x-amz-meta-{name}": f"=?UTF-8?Q?{value}?=" for name, value in headers.items()}

    with contextlib.suppress(MetadataTooLarge):
        collect_user_metadata({**headers, **prefixed})
