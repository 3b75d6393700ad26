"""Text beyond ASCII in headers. Source: RFC 2047, RFC 6266, RFC 8187."""

from __future__ import annotations

from email.header import decode_header, make_header

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rucket.wire.s3.protocol.header_text import decode_text, encode_text, readable_header

TEXTS = st.text(st.characters(codec="utf-8"))


@pytest.mark.parametrize(
    ("received", "text"),
    [
        ("plain", "plain"),
        ("Hello World\xc3\xa9", "Hello Worldé"),
        ("Hello World\xe9", "Hello Worldé"),
        ("=?UTF-8?B?w6k=?=", "é"),
        ("=?utf-8?q?=C3=A9_a?=", "é a"),
        ("=?ISO-8859-1?Q?=E9?=", "é"),
        ("a =?UTF-8?B?w6k=?= =?UTF-8?B?w6k=?= b", "a éé b"),
        ("=?UTF-8?B?5pc=?= =?UTF-8?Q?=A5?=", "日"),
        ("=?ISO-8859-1?Q?=E9?= =?UTF-8?B?w6k=?=", "éé"),
        ("=?UTF-8?B?!?=", "=?UTF-8?B?!?="),
        ("=?UTF-8?B?/w==?=", "=?UTF-8?B?/w==?="),
        ("=?KOI8-R?B?w6k=?=", "=?KOI8-R?B?w6k=?="),
        ("1 =? 2 ?= 3", "1 =? 2 ?= 3"),
    ],
)
def test_text_is_decoded(received: str, text: str) -> None:
    """UTF-8, latin-1 or encoded words, wherever they were cut; what is none of them stays."""
    assert decode_text(received) == text


@pytest.mark.parametrize(
    ("text", "sent"),
    [
        ("plain", "plain"),
        ("café", "=?UTF-8?Q?caf=C3=A9?="),
        ("two words, é?", "=?UTF-8?Q?two_words=2C_=C3=A9=3F?="),
        ("✓", "=?UTF-8?B?4pyT?="),
        ("a\r\nSet-Cookie: b", "=?UTF-8?Q?a=0D=0ASet-Cookie=3A_b?="),
        (" a", "=?UTF-8?Q?_a?="),
    ],
)
def test_text_is_encoded(text: str, sent: str) -> None:
    """What a header can't hold becomes an encoded word, legible if most of it is ASCII."""
    assert encode_text(text) == sent


@given(TEXTS)
def test_text_is_sent_in_ascii_and_comes_back(text: str) -> None:
    """No value ends its header, no word is longer than RFC 2047 has it, and all are decoded."""
    sent = encode_text(text)

    assert sent.isascii()
    assert not set(sent) & set("\r\n\0")
    if "=?" not in text:
        assert decode_text(sent) == text
    if sent != text:
        assert max(map(len, sent.split(" "))) <= 75


@given(st.text(st.characters(codec="utf-8", exclude_categories=["Cc"]), min_size=1))
def test_other_decoders_read_the_same(text: str) -> None:
    """The one of the standard library, for one."""
    sent = encode_text(text)
    if sent != text:
        assert str(make_header(decode_header(sent))) == text


@pytest.mark.parametrize(
    ("name", "kept", "sent"),
    [
        ("content-disposition", 'inline; filename="a.txt"', 'inline; filename="a.txt"'),
        (
            "content-disposition",
            'attachment; filename="café.txt"',
            "attachment; filename=\"caf_.txt\"; filename*=UTF-8''caf%C3%A9.txt",
        ),
        (
            "content-disposition",
            "attachment;filename=日本 1.txt; size=3",
            "attachment; filename=_ 1.txt; filename*=UTF-8''%E6%97%A5%E6%9C%AC%201.txt; size=3",
        ),
        (
            "content-disposition",
            'attachment; filename="é \\"1\\".txt"',
            'attachment; filename="_ \\"1\\".txt"; filename*=UTF-8\'\'%C3%A9%20%221%22.txt',
        ),
        (
            "content-disposition",
            "attachment; filename=\"é\"; filename*=UTF-8''%C3%A9",
            "attachment; filename=\"_\"; filename*=UTF-8''%C3%A9",
        ),
        ("content-type", "text/plain; name=é", "text/plain; name=_; name*=UTF-8''%C3%A9"),
        ("cache-control", "max-age=60, é ü", "max-age=60, =?UTF-8?B?w6kgw7w=?="),
        ("content-disposition", 'é; filename="ü', '=?UTF-8?B?w6k=?=; filename="=?UTF-8?B?w7w=?='),
    ],
)
def test_other_headers_are_readable(name: str, kept: str, sent: str) -> None:
    """Whether a client sent UTF-8 or latin-1, all clients read ASCII, and ASCII stays."""
    assert readable_header(name, kept.encode().decode("latin-1")) == sent
    if "日" not in kept:
        assert readable_header(name, kept) == sent


@given(
    st.sampled_from(["content-disposition", "expires"]), st.text(st.characters(max_codepoint=255))
)
def test_other_headers_are_always_ascii(name: str, value: str) -> None:
    """Whatever a client gave the object."""
    sent = readable_header(name, value)

    assert sent.isascii()
    assert readable_header(name, sent) == sent


def test_a_long_header_is_quickly_read() -> None:
    """In one pass, however it is made."""
    for piece in ("a", ";a=", ';a="', ";a=\\", " ", "; ", "é ", "=?utf-8?q?"):
        readable_header("content-disposition", piece * (64_000 // len(piece)) + "\xe9")
        decode_text(piece * (64_000 // len(piece)) + "\xe9")
