"""Decodes percent escapes (RFC 3986 §2.1) several times faster than `urllib.parse`."""

from __future__ import annotations

import re
from binascii import a2b_qp
from typing import Final
from urllib.parse import unquote_to_bytes

MALFORMED_ESCAPE: Final = re.compile(rb"%(?![0-9A-Fa-f]{2})")


def unescape(raw: bytes) -> bytes:
    """Replaces each ``%XX`` with its byte. Malformed escapes are left unchanged."""
    if MALFORMED_ESCAPE.search(raw):
        return unquote_to_bytes(raw)
    # Quoted-printable has the same escapes with ``=`` in place of ``%``, and its decoder is in C.
    return a2b_qp(raw.replace(b"=", b"=3D").replace(b"%", b"="))
