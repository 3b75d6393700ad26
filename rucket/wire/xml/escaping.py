"""Escapes text for XML. Source: XML 1.0 §2.2, §2.4.

Keys may contain characters that XML 1.0 does not allow. S3 still writes them as character
references, which strict parsers reject. Clients use ``encoding-type=url`` to avoid this.
"""

from __future__ import annotations

import re
from urllib.parse import quote

_UNSAFE = re.compile('[&<>"\r\x00-\x08\x0b\x0c\x0e-\x1f\ud800-\udfff\ufffe\uffff]')
_ENTITIES = {"&": "&amp;", "<": "&lt;", ">": "&gt;", '"': "&quot;", "\r": "&#13;"}
_FORBIDDEN_IN_XML = re.compile("[\x00-\x08\x0b\x0c\x0e-\x1f\ud800-\udfff\ufffe\uffff]")
_CHANGED_BY_DECODING = re.compile("[%+\x00-\x08\x0b\x0c\x0e-\x1f\ufffe\uffff]")


def escape(text: str) -> str:
    """Escapes ``text`` for use as element content. The result is always encodable as UTF-8."""
    return _UNSAFE.sub(_reference, text) if _UNSAFE.search(text) else text


def escape_lossy(text: str) -> str:
    """Like `escape`, but replaces characters that XML forbids with U+FFFD.

    Use this where a client cannot request URL encoding. Otherwise, one forbidden character in an
    object key would make the whole response unparsable.
    """
    return escape(_FORBIDDEN_IN_XML.sub("\ufffd", text))


def _reference(match: re.Match[str]) -> str:
    character = match.group()
    return _ENTITIES.get(character) or f"&#x{ord(character):X};"


def prefix_element(prefix: str, *, url_encoded: bool) -> str:
    """Renders the Prefix element of a listing response.

    With ``encoding-type=url``, only some clients decode the prefix. botocore (ListObjects) and the
    first Java SDK (ListMultipartUploads) do not. To suit both kinds of client, a character is
    encoded only if XML forbids it or if URL decoding would change it.
    """
    if url_encoded:
        prefix = _CHANGED_BY_DECODING.sub(lambda match: quote(match.group()), prefix)
    return f"<Prefix>{escape(prefix)}</Prefix>"
