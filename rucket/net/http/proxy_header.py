"""Parses the PROXY protocol header, which TCP proxies use to pass on the client's address.

Source: HAProxy's "The PROXY protocol", §2.1 (version 1, a line) and §2.2 (version 2, binary, which
can also describe the client's TLS connection).
"""

from __future__ import annotations

import re
import struct
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv6Address
from typing import Final

from rucket.model.encoding.bind_address import PORT_MAX
from rucket.model.encoding.client_address import client_address
from rucket.net.http.forwarding_headers import cipher_suite_name, tls_version_name

SIZE_BYTES_MAX: Final = 4096
"""The maximum size of a PROXY header. Version 2 allows 64 KiB, but real headers are only a few
hundred bytes long, even with extensions.
"""

_LINE_START: Final = b"PROXY "
_LINE_END: Final = b"\r\n"
_LINE_BYTES_MAX: Final = 107
_UNKNOWN: Final = b"PROXY UNKNOWN"
_LINE: Final = re.compile(
    r"PROXY TCP([46]) ([0-9A-Fa-f:.]+) ([0-9A-Fa-f:.]+) (0|[1-9][0-9]*) (0|[1-9][0-9]*)"
)

_SIGNATURE: Final = b"\r\n\r\n\x00\r\nQUIT\n"
_FIXED: Final = struct.Struct("!12xBBH")
_LOCAL, _PROXY = 0x20, 0x21
_FAMILY_MAX, _TRANSPORT_MAX = 3, 2
_ADDRESS_LAYOUTS: Final = {1: struct.Struct("!4s4xH2x"), 2: struct.Struct("!16s16xH2x")}
"""The layout of the source address and port for IPv4 and IPv6. The destination is skipped."""

_TLV: Final = struct.Struct("!BH")
_SSL, _SSL_VERSION, _SSL_CIPHER = 0x20, 0x21, 0x23
_SSL_FIXED_BYTES: Final = 5
_CLIENT_USED_TLS: Final = 0x01


class MalformedProxyHeaderError(ValueError):
    """The data starts like a PROXY header but is invalid."""


@dataclass(frozen=True, slots=True)
class ClientTls:
    """The TLS connection between a client and the proxy. Unreported values are empty."""

    version: str = ""
    cipher_suite: str = ""


@dataclass(frozen=True, slots=True)
class ProxyHeader:
    """A parsed PROXY header.

    Attributes:
        size_bytes: the length of the header, after which the client's data starts.
        client: the host and port, or None for the proxy's own connection or a non-IP client.
        tls: the client's TLS connection, if the proxy has terminated it.
    """

    size_bytes: int
    client: tuple[str, int] | None
    tls: ClientTls | None = None


NO_HEADER: Final = ProxyHeader(0, None)


def parse_proxy_header(data: bytes) -> ProxyHeader | None:
    """Parses the first bytes of a connection into a header or `NO_HEADER`.

    Returns None if more bytes are needed. `SIZE_BYTES_MAX` bytes are always enough.

    Raises:
        MalformedProxyHeaderError: the header is invalid. The message gives the reason.
    """
    if data.startswith(_LINE_START):
        return _parse_v1(data)
    if data.startswith(_SIGNATURE):
        return _parse_v2(data)
    return None if _LINE_START.startswith(data) or _SIGNATURE.startswith(data) else NO_HEADER


def looks_like_proxy_header(head: bytes) -> bool:
    """Whether a malformed request is actually a PROXY header.

    Leading empty lines must already have been removed.
    """
    return head.startswith((_LINE_START, _SIGNATURE.lstrip(_LINE_END)))


def _parse_v1(data: bytes) -> ProxyHeader | None:
    end = data.find(_LINE_END, 0, _LINE_BYTES_MAX)
    if end < 0:
        if len(data) >= _LINE_BYTES_MAX:
            raise MalformedProxyHeaderError(
                f"the PROXY header has no CR LF in the first {_LINE_BYTES_MAX} bytes"
            )
        return None
    client = None if data.startswith(_UNKNOWN) else _v1_client(data[:end].decode("latin-1"))
    return ProxyHeader(end + len(_LINE_END), client)


def _v1_client(line: str) -> tuple[str, int]:
    match = _LINE.fullmatch(line)
    if match is None:
        raise MalformedProxyHeaderError(
            "the PROXY header is malformed (expected TCP4 or TCP6, two addresses and two ports)"
        )
    version, source, destination, source_port, destination_port = match.groups()
    kind = IPv4Address if version == "4" else IPv6Address
    try:
        kind(source)
        kind(destination)
    except ValueError:
        raise MalformedProxyHeaderError(
            f"the PROXY header contains an invalid IPv{version} address"
        ) from None
    if max(int(source_port), int(destination_port)) > PORT_MAX:
        raise MalformedProxyHeaderError(
            f"the PROXY header contains a port number greater than {PORT_MAX}"
        )
    return str(client_address(source)), int(source_port)


def _parse_v2(data: bytes) -> ProxyHeader | None:
    if len(data) < _FIXED.size:
        return None
    command, protocol, rest_bytes = _FIXED.unpack_from(data)
    if command not in (_LOCAL, _PROXY):
        raise MalformedProxyHeaderError(
            f"the PROXY header's version/command byte has the unknown value {command:#04x}"
        )
    size_bytes = _FIXED.size + rest_bytes
    if size_bytes > SIZE_BYTES_MAX:
        raise MalformedProxyHeaderError(f"the PROXY header is longer than {SIZE_BYTES_MAX} bytes")
    if len(data) < size_bytes:
        return None
    rest = data[_FIXED.size : size_bytes]
    client = None if command == _LOCAL else _v2_client(protocol, rest)
    if client is None:
        return ProxyHeader(size_bytes, None)
    return ProxyHeader(size_bytes, client, _tls_of(rest[_ADDRESS_LAYOUTS[protocol >> 4].size :]))


def _v2_client(protocol: int, rest: bytes) -> tuple[str, int] | None:
    """Extracts the source address and port."""
    family, transport = divmod(protocol, 16)
    if family > _FAMILY_MAX or transport > _TRANSPORT_MAX:
        raise MalformedProxyHeaderError(
            f"the PROXY header's family/transport byte has the unknown value {protocol:#04x}"
        )
    layout = _ADDRESS_LAYOUTS.get(family)
    if layout is None or not transport:
        return None
    if len(rest) < layout.size:
        raise MalformedProxyHeaderError("the PROXY header is too short to contain its addresses")
    source, port = layout.unpack_from(rest)
    return str(client_address(source)), port


def _tls_of(extensions: bytes) -> ClientTls | None:
    ssl = _parse_tlvs(extensions).get(_SSL, b"")
    if len(ssl) < _SSL_FIXED_BYTES or not ssl[0] & _CLIENT_USED_TLS:
        return None
    fields = _parse_tlvs(ssl[_SSL_FIXED_BYTES:])
    return ClientTls(
        tls_version_name(fields.get(_SSL_VERSION, b"").decode("latin-1")),
        cipher_suite_name(fields.get(_SSL_CIPHER, b"").decode("latin-1")),
    )


def _parse_tlvs(data: bytes) -> dict[int, bytes]:
    """Parses type-length-value fields. A truncated field and any padding are ignored."""
    fields, start = {}, 0
    while start + _TLV.size <= len(data):
        kind, size_bytes = _TLV.unpack_from(data, start)
        start += _TLV.size + size_bytes
        if start <= len(data):
            fields[kind] = data[start - size_bytes : start]
    return fields
