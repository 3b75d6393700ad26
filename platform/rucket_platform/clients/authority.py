"""Converts a region's CA certificate to the forms that client libraries need.

The certificate is passed around as PEM text, so that it can be stored in Pulumi state and sent to
other machines. None selects the public CAs.
"""

from __future__ import annotations

import ssl
import tempfile
from functools import cache

import httpx


@cache
def trust(authority: str | None) -> ssl.SSLContext:
    """Return an SSL context for httpx. Cached, because loading the public CAs is slow."""
    if authority is None:
        return httpx.create_ssl_context(trust_env=False)
    return ssl.create_default_context(cadata=authority)


def authority_file(authority: str | None) -> str | None:
    """Return a CA file for libraries such as boto3, or None to use their default CAs."""
    return None if authority is None else _written(authority).name


@cache
def _written(authority: str) -> tempfile._TemporaryFileWrapper[str]:
    # The cache keeps the temporary file open, so it exists until the process exits.
    file = tempfile.NamedTemporaryFile("w", prefix="rucket-authority-", suffix=".pem")  # noqa: SIM115
    file.write(authority)
    file.flush()
    return file
