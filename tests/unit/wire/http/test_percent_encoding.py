"""Percent-encoding. Source: RFC 3986 §2."""

from __future__ import annotations

import contextlib
from urllib.parse import quote, unquote_to_bytes

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rucket.model.encoding.percent_escapes import unescape
from rucket.model.errors import InvalidURI
from rucket.observe.redaction import redact_target
from rucket.wire.http.percent_encoding import percent_decode, uri_encode, uri_encode_keys
from rucket.wire.sigv4.canonical_request import canonical_uri


@given(data=st.binary(), keep_slash=st.booleans())
def test_encoding_agrees_with_the_standard_library(data: bytes, *, keep_slash: bool) -> None:
    """The table gives the same text."""
    assert uri_encode(data, keep_slash=keep_slash) == quote(data, safe="/~" if keep_slash else "~")


@given(st.text())
def test_encoded_text_is_decoded(text: str) -> None:
    """Any text survives both ways."""
    assert percent_decode(uri_encode(text.encode()).encode()) == text


def test_plus_stands_for_itself() -> None:
    """A space is written %20."""
    assert percent_decode(b"a+b%20c%2Bd") == "a+b c+d"


@pytest.mark.parametrize("raw", [b"%", b"%2", b"%zz", b"100%", b"%ff", b"\xff", b"%c3%28"])
def test_what_is_no_encoded_utf8_is_refused(raw: bytes) -> None:
    """InvalidURI, as S3 answers."""
    with pytest.raises(InvalidURI):
        percent_decode(raw)


@given(st.binary())
def test_arbitrary_bytes_only_raise_s3_errors(raw: bytes) -> None:
    """Whatever stands there, it is text or InvalidURI."""
    with contextlib.suppress(InvalidURI):
        percent_decode(raw)


@given(
    st.lists(st.sampled_from([b"%", b"=", b"3", b"D", b"a", b"_", b" ", b"\r\n", b"%3d", b"\xff"]))
)
def test_unescaping_agrees_with_the_standard_library(parts: list[bytes]) -> None:
    raw = b"".join(parts)

    assert unescape(raw) == unquote_to_bytes(raw)


@given(st.lists(st.text("a0/%(\0é ") | st.text()))
def test_keys_are_encoded_together_as_they_are_alone(keys: list[str]) -> None:
    assert uri_encode_keys(keys) == [quote(key, safe="/~") for key in keys]


def test_every_spelling_of_a_byte_has_the_same_canonical_path() -> None:
    for byte in range(256):
        expected = quote(b"/%c" % byte, safe="/~")
        spellings = (b"/%c" % byte, b"/%%%02X" % byte, b"/%%%02x" % byte)

        assert [canonical_uri(path) for path in spellings] == [expected] * 3


def test_a_secret_parameter_with_an_escaped_name_is_redacted() -> None:
    assert redact_target("/b?prefix=a%2F&X-Amz-%53ig%6eature=1") == (
        "/b?prefix=a%2F&X-Amz-%53ig%6eature=***"
    )
