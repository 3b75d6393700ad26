"""Encodes and decodes non-ASCII text in headers, which clients handle inconsistently.

Incoming values are decoded as UTF-8 if possible and as latin-1 otherwise, and RFC 2047 encoded
words are decoded. Outgoing values are always ASCII, because Go reads headers as UTF-8, Python reads
them as latin-1, and Rust rejects non-ASCII. Source: S3 User Guide, "Working with object metadata",
RFC 2047, RFC 6266 and RFC 8187.

::

    x-amz-meta-title: café                     =?UTF-8?Q?caf=C3=A9?=
    content-disposition: …; filename="café"    …; filename="caf_"; filename*=UTF-8''caf%C3%A9
"""

from __future__ import annotations

import binascii
import re
from itertools import groupby

from rucket.model.encoding.header_values import is_header_value
from rucket.wire.http.percent_encoding import uri_encode

_WORD = re.compile(r"=\?(utf-8|iso-8859-1|us-ascii)\?([bq])\?([^?\s]*)\?=", re.IGNORECASE)
_ADJACENT_WORDS = re.compile(rf"{_WORD.pattern}(?:[ \t]+{_WORD.pattern})*", re.IGNORECASE)
_Q_PLAIN = frozenset(b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789!*+-/")
_Q_ENCODED = [bytes([byte]) if byte in _Q_PLAIN else b"=%02X" % byte for byte in range(256)]
_Q_ENCODED[ord(" ")] = b"_"
_Q_SIZE_MAX = 75 - len("=?UTF-8?Q??=")
_B_SIZE_MAX = _Q_SIZE_MAX // 4 * 3
_WITH_PARAMETERS = frozenset({"content-disposition", "content-type"})
_PARAMETER = re.compile(r""";[ \t]*([^\s;="]+)[ \t]*=[ \t]*("(?:[^"\\]|\\.)*"|[^;"]*)""")
_ESCAPED = re.compile(r"\\(.)")
_NON_ASCII = re.compile(r"[^\x00-\x7f]+")
_NON_ASCII_TEXT = re.compile(r"[^\x00-\x7f]+(?:[ \t]+[^\x00-\x7f]+)*")


def decode_text(value: str) -> str:
    """Decodes a header value that was received as latin-1."""
    text = _decode_bytes(value)
    return _ADJACENT_WORDS.sub(_decode_words, text) if "=?" in text else text


def encode_text(text: str) -> str:
    """Encodes `text` as a header value. Plain ASCII that is valid in a header is unchanged."""
    is_plain = text.isascii() and (text.isprintable() or is_header_value(text))
    if is_plain and text == text.strip(" \t"):
        return text
    return _encode_words(text)


def readable_header(name: str, value: str) -> str:
    """Converts a stored latin-1 content header to a form that all clients can read.

    ASCII is left unchanged, because browsers look for ``attachment`` and caches look for
    ``max-age``.
    """
    if value.isascii():
        return value
    text = _decode_bytes(value)
    if name in _WITH_PARAMETERS:
        text = _extend_parameters(text)
    return _NON_ASCII_TEXT.sub(lambda match: _encode_words(match.group()), text)


def _decode_bytes(value: str) -> str:
    if value.isascii():
        return value
    try:
        return value.encode("latin-1").decode("utf-8")
    except UnicodeError:
        return value


def _decode_words(match: re.Match[str]) -> str:
    """Decodes adjacent encoded words, leaving undecodable words unchanged. The words are joined
    first, because some clients split them in the middle of a character.
    """
    decoded = []
    for charset, group in groupby(_WORD.finditer(match.group()), lambda word: word[1].lower()):
        words = list(group)
        try:
            decoded.append(b"".join(map(_payload, words)).decode(charset))
        except binascii.Error, UnicodeDecodeError:
            decoded.append(" ".join(word.group() for word in words))
    return "".join(decoded)


def _payload(word: re.Match[str]) -> bytes:
    _, encoding, text = word.groups()
    raw = text.encode("ascii", "replace")
    if encoding in "qQ":
        return binascii.a2b_qp(raw, header=True)
    return binascii.a2b_base64(raw, strict_mode=True) if raw else b""


def _extend_parameters(text: str) -> str:
    """Rewrites each non-ASCII parameter as an ASCII fallback plus an RFC 8187 encoded value.

    Clients that support RFC 8187 use the encoded value.
    """
    names = {match[1].lower() for match in _PARAMETER.finditer(text)}

    def extend(match: re.Match[str]) -> str:
        name, value = match.groups()
        if value.isascii() or not name.isascii():
            return match.group()
        plain = f"; {name}={_NON_ASCII.sub('_', value)}"
        if f"{name.lower()}*" in names:
            return plain
        content = _ESCAPED.sub(r"\1", value[1:-1]) if value[0] == '"' else value.strip(" \t")
        return f"{plain}; {name}*=UTF-8''{uri_encode(content.encode())}"

    return _PARAMETER.sub(extend, text)


def _encode_words(text: str) -> str:
    """Encodes text as RFC 2047 encoded words without splitting any character. As in S3, text that
    is mostly ASCII remains readable.
    """
    characters = [character.encode("utf-8", "replace") for character in text]
    if sum(map(str.isascii, text)) * 2 > len(text):
        encoded = [b"".join([_Q_ENCODED[byte] for byte in each]) for each in characters]
        return " ".join([f"=?UTF-8?Q?{word.decode()}?=" for word in _pack(encoded, _Q_SIZE_MAX)])
    words = [binascii.b2a_base64(word, newline=False) for word in _pack(characters, _B_SIZE_MAX)]
    return " ".join([f"=?UTF-8?B?{word.decode()}?=" for word in words])


def _pack(chunks: list[bytes], size_bytes_max: int) -> list[bytes]:
    """Joins consecutive chunks into groups of at most `size_bytes_max` bytes."""
    packed = [b""]
    for chunk in chunks:
        if len(packed[-1]) + len(chunk) > size_bytes_max:
            packed.append(b"")
        packed[-1] += chunk
    return packed
