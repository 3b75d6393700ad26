"""Converts a region's CA certificate to the forms that client libraries need.

The certificate is passed around as PEM text, so that it can be stored in Pulumi state and sent to
other machines. None selects the public CAs.
"""

from __future__ import annotations

import ssl
import tempfile
import threading
from functools import cache

_FILE_LOCK = threading.Lock()


@cache
def ssl_context_for(ca_pem: str | None) -> ssl.SSLContext:
    """Return an SSL context for httpx. Cached, because loading the public CAs is slow."""
    if ca_pem is None:
        try:
            import httpx  # noqa: PLC0415 -- the canary runs without it on hosts and in the image
        except ImportError:
            return ssl.create_default_context()
        return httpx.create_ssl_context(trust_env=False)
    context = ssl.create_default_context(cadata=ca_pem)
    # The default flags of Python 3.13 and later reject many private CAs.
    context.verify_flags = ssl.VERIFY_X509_TRUSTED_FIRST | ssl.VERIFY_X509_PARTIAL_CHAIN
    return context


def ca_file_for(ca_pem: str | None) -> str | None:
    """Return a CA file for libraries such as boto3, or None to use their default CAs."""
    if ca_pem is None:
        return None
    # Two threads would each create a file, and the file that is not cached would be deleted.
    with _FILE_LOCK:
        return _temporary_ca_file(ca_pem).name


@cache
def _temporary_ca_file(ca_pem: str) -> tempfile._TemporaryFileWrapper[str]:
    # The cache keeps the temporary file open, so it exists until the process exits.
    file = tempfile.NamedTemporaryFile("w", prefix="rucket-authority-", suffix=".pem")  # noqa: SIM115
    file.write(ca_pem)
    file.flush()
    return file
