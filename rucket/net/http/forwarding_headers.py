"""Reads a client's address, scheme and TLS parameters from the headers of a trusted HTTP proxy.

Each proxy appends to the headers that it received, so a client controls the start of every list.
The lists are therefore read from the end, and only as far as trusted proxies have written them.
Source: RFC 7239, and MDN's pages on X-Forwarded-For and X-Forwarded-Proto.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from rucket.model.encoding.bind_address import PORT_MAX
from rucket.model.encoding.client_address import client_address, is_within
from rucket.ports.asgi import CIPHER_SUITE, TLS_VERSION

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.model.encoding.client_address import Network
    from rucket.ports.asgi import HeaderPairs, Scope

_FOR: Final = b"x-forwarded-for"
_PROTO: Final = b"x-forwarded-proto"
_TLS_VERSION: Final = b"x-forwarded-tls-version"
_TLS_CIPHER: Final = b"x-forwarded-tls-cipher"
_FORWARDED: Final = b"forwarded"
_REAL_IP: Final = b"x-real-ip"
_NAMES: Final = frozenset({_FOR, _PROTO, _TLS_VERSION, _TLS_CIPHER, _FORWARDED, _REAL_IP})

_PROXY_COUNT_MAX: Final = 16
_WITH_PORT: Final = re.compile(r"(?:\[(.+)\]|([0-9.]+))(?::([0-9]{1,5}))?")
_VERSION: Final = re.compile(r"(?:TLSv)?(1(?:\.[0-3])?)")
_CIPHER: Final = re.compile(r"[A-Za-z0-9_-]{1,64}")


def apply_forwarding_headers(scope: Scope, proxies: Sequence[Network]) -> None:
    """Replaces the proxy's address, scheme and TLS parameters in `scope` with the client's.

    The caller must have checked that the request comes from an address in `proxies`.
    """
    lists = _split_headers(scope["headers"])
    if not lists:
        return
    addresses, schemes = lists.get(_FOR, []), lists.get(_PROTO, [])
    if not addresses and not schemes and _FORWARDED in lists:
        addresses = [_parameter(element, "for") for element in lists[_FORWARDED]]
        schemes = [_parameter(element, "proto") for element in lists[_FORWARDED]]
    if not any(addresses):
        addresses = lists.get(_REAL_IP, [])[-1:]
    proxy_count = 1
    if addresses:
        scope["client"], proxy_count = _client(addresses, proxies)
    scheme = _trusted_value(schemes, proxy_count).lower()
    if not scheme:
        return
    # The TLS parameters of the proxy's own connection say nothing about the client's.
    is_secure = scheme == "https"
    version = _trusted_value(lists.get(_TLS_VERSION, []), proxy_count)
    cipher = _trusted_value(lists.get(_TLS_CIPHER, []), proxy_count)
    scope["scheme"] = "https" if is_secure else "http"
    scope[TLS_VERSION] = tls_version_name(version) if is_secure else ""
    scope[CIPHER_SUITE] = cipher_suite_name(cipher) if is_secure else ""


def tls_version_name(text: str) -> str:
    """Converts a TLS version, such as ``1.3`` or ``TLSv1.3``, to the name that OpenSSL uses.

    Returns an empty string if `text` is not a valid version.
    """
    match = _VERSION.fullmatch(text)
    return f"TLSv{match[1]}" if match else ""


def cipher_suite_name(text: str) -> str:
    """Returns the name of a cipher suite, or an empty string if it is not safe to log."""
    return text if _CIPHER.fullmatch(text) else ""


def _split_headers(headers: HeaderPairs) -> dict[bytes, list[str]]:
    """Splits the forwarding headers into lists.

    Quotes are ignored, so that a client cannot use an unclosed quote to hide the values that a
    proxy appended.
    """
    lists: dict[bytes, list[str]] = {}
    for name, value in headers:
        if name in _NAMES and value:
            items = value.decode("latin-1").split(",")
            lists.setdefault(name, []).extend(item.strip() for item in items)
    return lists


def _parameter(element: str, parameter_name: str) -> str:
    for pair in element.split(";"):
        name, _, value = pair.partition("=")
        if name.strip().lower() == parameter_name:
            return value.strip().strip('"')
    return ""


def _client(addresses: list[str], proxies: Sequence[Network]) -> tuple[tuple[str, int] | None, int]:
    """Returns the client's address and the number of trusted proxies that relayed the request.

    The client is the last address in the list that is not a trusted proxy. If that address is
    invalid or obfuscated, the client is None, so that the request never gets the permissions of a
    proxy's address.
    """
    client, count = None, 0
    for text in reversed(addresses[-_PROXY_COUNT_MAX:]):
        client, count = _address(text), count + 1
        if client is None or not is_within(client[0], proxies):
            break
    return client, count


def _address(text: str) -> tuple[str, int] | None:
    match = _WITH_PORT.fullmatch(text)
    host, port = (match[1] or match[2], int(match[3] or 0)) if match else (text, 0)
    try:
        # A zone ID may contain any text, which would reach the logs.
        address = client_address(host.partition("%")[0])
    except ValueError:
        return None
    return (str(address), port) if port <= PORT_MAX else None


def _trusted_value(values: list[str], proxy_count: int) -> str:
    """Returns the value that was added by the trusted proxy nearest to the client.

    Later proxies in the chain do not always add a value of their own.
    """
    return values[-proxy_count:][0] if values else ""
