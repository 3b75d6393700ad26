"""Percent-encoding as S3 uses it.

Source: RFC 3986 §2; S3 API Reference, "UriEncode" in "Signature Calculations".
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.encoding.percent_escapes import MALFORMED_ESCAPE, unescape
from rucket.model.errors import InvalidURI

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

_UNRESERVED = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-._~"
_UNRESERVED_AND_SLASH = _UNRESERVED + b"/"
_ENCODED = [chr(byte) if byte in _UNRESERVED else f"%{byte:02X}" for byte in range(256)]
_ENCODED_KEEPING_SLASH = [
    "/" if byte == ord("/") else encoded for byte, encoded in enumerate(_ENCODED)
]
_REPLACEMENTS = [(bytes([byte]), encoded.encode()) for byte, encoded in enumerate(_ENCODED)]
_PERCENT = ord("%")
_DISTINCT_REPLACEMENTS_MAX = 12
"""If the input has at most this many distinct bytes to escape, replacing each of them in a separate
pass is faster than a table lookup for every byte.
"""
_QUOTED_BYTES_MAX = 1024


def uri_encode(data: bytes, *, keep_slash: bool = False) -> str:
    """Percent-encodes every byte except RFC 3986's unreserved characters. Slashes are also left
    unchanged if `keep_slash` is set.

    Returns:
        ASCII text with upper-case hexadecimal digits.
    """
    reserved = data.translate(None, _UNRESERVED_AND_SLASH if keep_slash else _UNRESERVED)
    if not reserved:
        return data.decode("ascii")
    distinct_bytes = set(reserved)
    if len(distinct_bytes) > _DISTINCT_REPLACEMENTS_MAX:
        table = _ENCODED_KEEPING_SLASH if keep_slash else _ENCODED
        return "".join([table[byte] for byte in data])
    if _PERCENT in distinct_bytes:  # first, because the other replacements add percent signs
        distinct_bytes.remove(_PERCENT)
        data = data.replace(b"%", b"%25")
    for byte in distinct_bytes:
        data = data.replace(*_REPLACEMENTS[byte])
    return data.decode("ascii")


def uri_encode_keys(keys: Sequence[str]) -> list[str]:
    """Encodes object keys like `uri_encode`, keeping slashes. All keys are encoded in one pass."""
    joined = "\0".join(keys).encode("utf-8", "surrogatepass")
    encoded = uri_encode(joined, keep_slash=True).split("%00")
    if len(encoded) == len(keys):
        return encoded
    # There is no key, or a key contains the separator.
    return [uri_encode(key.encode("utf-8", "surrogatepass"), keep_slash=True) for key in keys]


def is_unreserved(text: str) -> bool:
    """Whether `text` has only unreserved characters and slashes, and so needs no URL or XML
    escaping.
    """
    return not text.encode().translate(None, _UNRESERVED_AND_SLASH)


def percent_decode(raw: bytes) -> str:
    """Decodes percent-encoded UTF-8. A ``+`` is left unchanged.

    Raises:
        InvalidURI: an escape sequence is malformed, or the result is not valid UTF-8.
    """
    decoded = raw
    if b"%" in raw:
        if MALFORMED_ESCAPE.search(raw):
            raise invalid_uri(raw)
        decoded = unescape(raw)
    try:
        return decoded.decode("utf-8")
    except UnicodeDecodeError as error:
        raise invalid_uri(raw) from error


def decoded_parameters(raw_query: bytes) -> Iterator[tuple[str, str | None]]:
    """Yields the names and values of a query in order, percent-decoded as latin-1.

    A plus sign decodes to a space. A name without ``=`` has the value None.
    """
    for parameter in raw_query.replace(b"+", b" ").split(b"&"):
        if parameter:
            name, separator, value = parameter.partition(b"=")
            yield _latin_1(name), _latin_1(value) if separator else None


def _latin_1(raw: bytes) -> str:
    return (unescape(raw) if b"%" in raw else raw).decode("latin-1")


def invalid_uri(raw: bytes) -> InvalidURI:
    """Builds an InvalidURI error that quotes the start of ``raw``."""
    return InvalidURI(URI=raw[:_QUOTED_BYTES_MAX].decode("latin-1"))
