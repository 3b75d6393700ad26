"""Checks the validity period of a certificate."""

from __future__ import annotations

import datetime as dt
from typing import TYPE_CHECKING

from cryptography import x509

if TYPE_CHECKING:
    from pathlib import Path


def validity_problem(certificate: Path, wall_ms: int) -> str:
    """Checks whether a PEM certificate has expired or is not valid yet.

    Returns a description of the problem, or an empty string if there is none.

    Raises:
        OSError, ValueError: the certificate cannot be read.
    """
    parsed = x509.load_pem_x509_certificate(certificate.read_bytes())
    now = dt.datetime.fromtimestamp(wall_ms / 1000, dt.UTC)
    if now > parsed.not_valid_after_utc:
        return f"it expired on {parsed.not_valid_after_utc:%Y-%m-%d}"
    if now < parsed.not_valid_before_utc:
        return f"it is not valid before {parsed.not_valid_before_utc:%Y-%m-%d}"
    return ""
