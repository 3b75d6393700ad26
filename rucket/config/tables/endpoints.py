"""Validation shared by the settings that describe a remote server."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final
from urllib.parse import SplitResult, urlsplit

from rucket.config.text_files import read_text
from rucket.model.errors import ConfigurationError
from rucket.net.clients.client_tls import create_client_context

if TYPE_CHECKING:
    import ssl
    from pathlib import Path

_SECRET_SIZE_BYTES_MAX: Final = 16 * 1024


def read_url(url: str, advice: str) -> SplitResult:
    """Parses an http or https URL.

    Raises:
        ValueError: the URL is invalid. The message is `advice`, or a generic message if the URL
            cannot be parsed at all.
    """
    try:
        parts = urlsplit(url)
        is_valid = parts.scheme in {"http", "https"} and bool(parts.hostname) and parts.port != 0
    except ValueError as error:
        raise ValueError("the value is not a valid URL") from error
    if not is_valid or not url.isascii() or not url.isprintable() or " " in url:
        raise ValueError(advice)
    return parts


def read_server_url(url: str, advice: str) -> SplitResult:
    """Like `read_url`, but also rejects a user name, query or fragment."""
    parts = read_url(url, advice)
    if parts.username is not None or parts.query or parts.fragment:
        raise ValueError(advice)
    return parts


def check_ca_pem(text: str) -> str:
    """Validates and returns the text of CA certificates, which may be empty."""
    # The ssl module accepts only ASCII, but a byte order mark or a comment does no harm.
    pem = text.encode("ascii", "ignore").decode()
    try:
        if text:
            create_client_context(ca_pem=f"{pem}\n")
    except OSError as error:
        raise ValueError(
            "expected certificates that start with -----BEGIN CERTIFICATE-----. For the path of a "
            "file, use ca_file"
        ) from error
    return pem


def check_connection(urls: tuple[str, ...], ca_pem: str, ca_file: Path | None) -> None:
    """Checks that one TLS configuration applies to all URLs of a remote store."""
    if ca_pem and ca_file is not None:
        raise ValueError("ca_pem cannot be combined with ca_file")
    if len({url.partition(":")[0] for url in urls}) > 1:
        raise ValueError("url and fallback_urls must all use http, or all use https")


def tls_for(url: str, ca_file: Path | None, setting: str) -> ssl.SSLContext | None:
    """Returns the TLS context for verifying the server at `url`, or None for plain HTTP.

    Args:
        ca_file: CA certificates (PEM) to use instead of the system's CAs.
        setting: the name of the setting for `ca_file`, used in error messages.

    Raises:
        ConfigurationError: the CA file cannot be loaded.
    """
    if not url.startswith("https"):
        return None
    try:
        return create_client_context(ca_file)
    except OSError as error:
        raise ConfigurationError(f"{setting} {ca_file}: {error}") from error


def read_secret_file(file: Path, setting: str, description: str) -> str:
    """Reads a file that contains only a secret. `description` names the secret in error messages.

    Raises:
        ConfigurationError: the file is unreadable or does not contain a valid secret.
    """
    try:
        secret = read_text(file, size_bytes_max=_SECRET_SIZE_BYTES_MAX).strip()
    except ConfigurationError as error:
        raise ConfigurationError(f"{setting}: {error}") from error
    if not secret or not secret.isascii() or not secret.isprintable():
        raise ConfigurationError(
            f"{setting}: the file {file} does not contain a valid {description}"
        )
    return secret
