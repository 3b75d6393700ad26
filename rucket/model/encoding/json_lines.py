"""Encodes log records as single lines of JSON, whatever text they contain."""

from __future__ import annotations

import json
from typing import Final

import msgspec

_ENCODER: Final = msgspec.json.Encoder(enc_hook=str)
_LINE_BREAKS: Final = {chr(code).encode(): b"\\u%04x" % code for code in (0x85, 0x2028, 0x2029)}
"""The line breaks that JSON allows within a string, and their escape sequences."""

_SURROGATES: Final = dict.fromkeys(range(0xD800, 0xE000), "\N{REPLACEMENT CHARACTER}")


def encode_line(record: object) -> bytes:
    """Returns a record as JSON that contains no line break.

    Unpaired surrogates become U+FFFD, because strict parsers reject them even when escaped.
    """
    try:
        line = _ENCODER.encode(record)
    except UnicodeEncodeError:
        plain = msgspec.to_builtins(record, enc_hook=str)
        text = json.dumps(plain, ensure_ascii=False, separators=(",", ":"))
        line = text.translate(_SURROGATES).encode()
    return escape_line_breaks(line)


def escape_line_breaks(line: bytes) -> bytes:
    """Escapes the Unicode line breaks in encoded JSON."""
    if not line.isascii():
        for raw, escaped in _LINE_BREAKS.items():
            line = line.replace(raw, escaped)
    return line
