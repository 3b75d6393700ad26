"""Reads the PROXY header from a connection without consuming any byte after it.

The bytes after the header may be a TLS handshake, which the event loop must read directly from the
socket. The PROXY specification requires the header on every connection to a port that uses it.
Rucket makes it optional, because CLI commands and health checks also connect from proxy hosts. The
source address determines whether a header is trusted.
"""

from __future__ import annotations

from dataclasses import dataclass
from http import HTTPStatus
from typing import TYPE_CHECKING

from rucket.model.encoding.client_address import is_within
from rucket.net.http.proxy_header import (
    NO_HEADER,
    SIZE_BYTES_MAX,
    MalformedProxyHeaderError,
    parse_proxy_header,
)
from rucket.net.http.request_head import MalformedRequestError
from rucket.net.sockets.acceptor import peek_first_bytes

if TYPE_CHECKING:
    import socket
    from collections.abc import Sequence

    from rucket.model.encoding.client_address import Network
    from rucket.net.http.proxy_header import ClientTls


@dataclass(frozen=True, slots=True)
class ProxyHeaderResult:
    """The result of checking the start of a connection for a PROXY header.

    Attributes:
        client: the host and port from the header.
        consumed: request bytes that were consumed because they looked like the start of a PROXY
            header, such as the P of PUT.
        tls: the client's TLS connection, if the header says that the proxy has terminated it.
        is_from_proxy: whether the requests come from a trusted proxy, in which case their
            forwarding headers are used. If there is a PROXY header, the client address in it must
            also belong to a trusted proxy, because a TCP proxy relays HTTP headers unchanged.
    """

    client: tuple[str, int] | None = None
    consumed: bytes = b""
    tls: ClientTls | None = None
    is_from_proxy: bool = False


async def read_proxy_header(peer: socket.socket, proxies: Sequence[Network]) -> ProxyHeaderResult:
    """Reads the PROXY header if the connection starts with one. Waits without a timeout.

    Raises:
        MalformedRequestError: the header is malformed, or the sender is not in `proxies`.
        OSError: the connection failed.
    """
    consumed = b""
    while peeked := await peek_first_bytes(peer, SIZE_BYTES_MAX - len(consumed)):
        try:
            header = parse_proxy_header(consumed + peeked)
        except MalformedProxyHeaderError as error:
            raise MalformedRequestError(
                HTTPStatus.BAD_REQUEST,
                f"The connection was rejected: {error}. Configure the proxy to send a valid "
                "PROXY protocol header (version 1 or 2).",
            ) from error
        if header is NO_HEADER:
            break
        if header is not None:
            peer.recv(header.size_bytes - len(consumed))
            _require_proxy(peer.getpeername()[0], proxies)
            is_from_proxy = header.client is not None and is_within(header.client[0], proxies)
            return ProxyHeaderResult(header.client, tls=header.tls, is_from_proxy=is_from_proxy)
        # Consume these bytes. Otherwise, the socket would stay readable with no new data.
        consumed += peer.recv(len(peeked))
    address = peer.getpeername()
    is_from_proxy = isinstance(address, tuple) and is_within(address[0], proxies)
    return ProxyHeaderResult(consumed=consumed, is_from_proxy=is_from_proxy)


def _require_proxy(host: str, proxies: Sequence[Network]) -> None:
    if not is_within(host, proxies):
        raise MalformedRequestError(
            HTTPStatus.BAD_REQUEST,
            f"A PROXY header is not accepted from {host}: omit the header, or add this address "
            "to server.proxy_networks.",
        )
