"""Decodes the base64 of URLs, cookies and tokens. Source: RFC 4648, section 5."""

from __future__ import annotations

import base64


def from_base64url(text: str) -> bytes:
    """Decodes text with or without padding.

    Raises:
        ValueError: The text is truncated, or has a character from another alphabet.
    """
    return base64.b64decode(text, altchars=b"-_", padded=False, ignorechars=b"=")
