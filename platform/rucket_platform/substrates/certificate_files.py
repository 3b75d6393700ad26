"""Reads and writes a node's TLS files.

    <directory>/tls/            0700
    ├── certificate.pem         0600
    ├── key.pem                 0600
    └── authority.pem           0600, the CA certificate (absent for a public CA)

The server reloads the certificate and the key when they change, without a restart.
"""

from __future__ import annotations

import shutil
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from rucket_platform.substrates.node_files import write_private

if TYPE_CHECKING:
    from collections.abc import Mapping
    from pathlib import Path


@dataclass(frozen=True, slots=True)
class Certificate:
    """A node's TLS certificate and key in PEM format.

    Attributes:
        authority: The CA certificate, or None for the public CAs.
    """

    certificate: str
    key: str = field(repr=False)
    authority: str | None = None


def certificate_of(inputs: Mapping[str, Any]) -> Certificate | None:
    """Read the certificate from a node's properties. Returns None for plain HTTP."""
    if inputs.get("certificate") is None:
        return None
    return Certificate(inputs["certificate"], inputs["certificate_key"], inputs.get("authority"))


def certificate_properties(certificate: Certificate) -> dict[str, str | None]:
    """Convert a certificate to node properties."""
    return {
        "certificate": certificate.certificate,
        "certificate_key": certificate.key,
        "authority": certificate.authority,
    }


def tls_settings(directory: Path) -> dict[str, str]:
    """Return the `[server]` settings that point to the TLS files in `directory`."""
    files = _files(directory)
    return {"tls_cert": str(files["certificate"]), "tls_key": str(files["key"])}


def write_certificate(directory: Path, certificate: Certificate) -> None:
    """Write the TLS files that are missing or have changed."""
    (directory / "tls").mkdir(mode=0o700, exist_ok=True)
    current = read_certificate(directory)
    for name, path in _files(directory).items():
        text = getattr(certificate, name)
        if text is None:
            path.unlink(missing_ok=True)
        elif current is None or getattr(current, name) != text:
            write_private(path, text)


def read_certificate(directory: Path) -> Certificate | None:
    """Read the TLS files. Returns None if the certificate or the key is missing."""
    texts = {
        name: path.read_text(encoding="utf-8", errors="replace") if path.is_file() else None
        for name, path in _files(directory).items()
    }
    certificate, key = texts["certificate"], texts["key"]
    return (
        None
        if certificate is None or key is None
        else Certificate(certificate, key, texts["authority"])
    )


def remove_certificate(directory: Path) -> None:
    """Delete all TLS files."""
    shutil.rmtree(directory / "tls", ignore_errors=True)


def _files(directory: Path) -> dict[str, Path]:
    return {name: directory / "tls" / f"{name}.pem" for name in ("certificate", "key", "authority")}
