"""Checks the validity period of a certificate."""

from __future__ import annotations

import datetime as dt
import math
import warnings
from typing import TYPE_CHECKING, Final

from cryptography import x509

if TYPE_CHECKING:
    from pathlib import Path

_PRIVATE_CAS_MAX: Final = 10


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


def chain_expiry_s(pem: bytes) -> float:
    """Returns the Unix time at which the first certificate of a chain expires.

    Raises:
        ValueError: the chain cannot be parsed.
    """
    return min(_expiry_s(each) for each in x509.load_pem_x509_certificates(pem))


def trust_expiry_s(pem: bytes, now_s: float) -> float:
    """Returns the Unix time at which a file of trusted CAs needs to be renewed.

    That is when the next CA expires that has no successor with the same name. A large bundle always
    contains some CA that is about to expire, so only the expiry of the whole bundle counts.

    Raises:
        ValueError: the file cannot be parsed.
    """
    by_name: dict[x509.Name, float] = {}
    with warnings.catch_warnings():  # Public bundles contain CAs with invalid serial numbers.
        warnings.simplefilter("ignore")
        for each in x509.load_pem_x509_certificates(pem):
            by_name[each.subject] = max(_expiry_s(each), by_name.get(each.subject, -math.inf))
    last_s = max(by_name.values())
    if len(by_name) > _PRIVATE_CAS_MAX:
        return last_s
    return min((expiry_s for expiry_s in by_name.values() if expiry_s > now_s), default=last_s)


def _expiry_s(certificate: x509.Certificate) -> float:
    return certificate.not_valid_after_utc.timestamp()
