"""The common part of settings that say how another server is reached."""

from __future__ import annotations

import ssl
from typing import TYPE_CHECKING, Final
from urllib.parse import SplitResult, urlsplit

from rucket.config.text_files import read_text
from rucket.model.errors import ConfigurationError

if TYPE_CHECKING:
    from pathlib import Path

_SECRET_SIZE_BYTES_MAX: Final = 16 * 1024


def read_url(url: str, advice: str) -> SplitResult:
    """The parts of an http or https URL.

    Raises:
        ValueError: it is none; says `advice`, unless it can't even be taken apart.
    """
    try:
        parts = urlsplit(url)
        is_good = parts.scheme in {"http", "https"} and bool(parts.hostname) and parts.port != 0
    except ValueError as error:
        raise ValueError("it isn't a URL") from error
    if not is_good or not url.isascii() or not url.isprintable() or " " in url:
        raise ValueError(advice)
    return parts


def read_server_url(url: str, advice: str) -> SplitResult:
    """As `read_url`, of a URL without user name, query and fragment."""
    parts = read_url(url, advice)
    if parts.username is not None or parts.query or parts.fragment:
        raise ValueError(advice)
    return parts


def tls_for(url: str, ca_file: Path | None, setting: str) -> ssl.SSLContext | None:
    """Which certificates are believed of the server at a URL; None for http.

    Args:
        ca_file: certificate authorities (PEM) in place of the system's.
        setting: that names the file, for messages.

    Raises:
        ConfigurationError: the file can't be used.
    """
    if not url.startswith("https"):
        return None
    try:
        return ssl.create_default_context(cafile=ca_file)
    except OSError as error:
        raise ConfigurationError(f"{setting} {ca_file}: {error}") from error


def read_secret_file(file: Path, setting: str, what: str) -> str:
    """The secret that is in a file alone; `what` it is, for messages.

    Raises:
        ConfigurationError: the file can't be read, or has none.
    """
    try:
        secret = read_text(file, size_bytes_max=_SECRET_SIZE_BYTES_MAX).strip()
    except ConfigurationError as error:
        raise ConfigurationError(f"{setting}: {error}") from error
    if not secret or not secret.isascii() or not secret.isprintable():
        raise ConfigurationError(f"{setting}: {file} holds no {what}")
    return secret
