"""Creates the TLS contexts that verify other servers."""

from __future__ import annotations

import ssl
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pathlib import Path


def create_client_context(ca_file: Path | None = None, ca_pem: str = "") -> ssl.SSLContext:
    """Returns a context that trusts the given CAs, or the system's CAs if none are given.

    The flags are explicit, because Python 3.13 changed their defaults. Its strict mode rejects many
    private CAs for lacking an extension. Earlier versions reject an intermediate CA as an anchor.

    Raises:
        OSError: The certificates cannot be loaded.
    """
    context = ssl.create_default_context(cafile=ca_file, cadata=ca_pem or None)
    context.verify_flags = ssl.VERIFY_X509_TRUSTED_FIRST | ssl.VERIFY_X509_PARTIAL_CHAIN
    return context
