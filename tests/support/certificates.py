"""Certificates that tests make for themselves."""

from __future__ import annotations

import datetime as dt
import ipaddress
from typing import TYPE_CHECKING

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

if TYPE_CHECKING:
    from pathlib import Path


def write_certificate(directory: Path, address: str) -> None:
    """Writes `cert.pem`, which vouches for itself and for an IP address, and its `key.pem`."""
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, "rucket test")])
    today = dt.datetime.combine(dt.date.today(), dt.time())  # noqa: DTZ011
    certificate = (
        x509.CertificateBuilder()
        .subject_name(name)
        .issuer_name(name)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(today - dt.timedelta(days=2))
        .not_valid_after(today + dt.timedelta(days=2))
        .add_extension(
            x509.SubjectAlternativeName([x509.IPAddress(ipaddress.ip_address(address))]),
            critical=False,
        )
        .sign(key, hashes.SHA256())
    )
    encoding = serialization.Encoding.PEM
    (directory / "key.pem").write_bytes(
        key.private_bytes(encoding, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    )
    (directory / "cert.pem").write_bytes(certificate.public_bytes(encoding))


def write_private_chain(directory: Path, host: str) -> None:
    """Writes `root.pem`, `intermediate.pem`, and a server's `cert.pem` and `key.pem`.

    Like many private CAs, these have neither key usage nor key identifier extensions.
    """
    today = dt.datetime.combine(dt.date.today(), dt.time())  # noqa: DTZ011
    encoding, signer, parent_pem = serialization.Encoding.PEM, None, b""
    for label in ("root", "intermediate", "cert"):
        key = ec.generate_private_key(ec.SECP256R1())
        name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, label)])
        signer_name, signer_key = signer or (name, key)
        pem = (
            x509.CertificateBuilder(
                signer_name, name, key.public_key(), x509.random_serial_number()
            )
            .not_valid_before(today - dt.timedelta(days=2))
            .not_valid_after(today + dt.timedelta(days=2))
            .add_extension(x509.BasicConstraints(label != "cert", None), critical=True)
            .add_extension(x509.SubjectAlternativeName([x509.DNSName(host)]), critical=False)
            .sign(signer_key, hashes.SHA256())
            .public_bytes(encoding)
        )
        (directory / f"{label}.pem").write_bytes(pem + parent_pem if label == "cert" else pem)
        signer, parent_pem = (name, key), pem
    (directory / "key.pem").write_bytes(
        key.private_bytes(encoding, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    )
