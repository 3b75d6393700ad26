"""The client behind a proxy: takes the PROXY header off a connection, and no byte after it.

What follows may be TLS, which the event loop has to read from the socket itself. The specification
has a port demand the header of all. Here proxies may leave it out, since commands and health checks
connect from their hosts as well; it is their address that tells them from who would lie.
"""

from __future__ import annotations

from dataclasses import dataclass
from http import HTTPStatus
from typing import TYPE_CHECKING

from rucket.model.client_address import is_within
from rucket.net.acceptor import first_bytes
from rucket.net.http.proxy_header import (
    NO_HEADER,
    SIZE_BYTES_MAX,
    MalformedProxyHeaderError,
    parse_proxy_header,
)
from rucket.net.http.request_head import RefusedHeadError

if TYPE_CHECKING:
    import socket
    from collections.abc import Sequence

    from rucket.model.client_address import Network


@dataclass(frozen=True, slots=True)
class Opening:
    """How a connection has begun.

    Attributes:
        client: host and port that a header has named.
        taken: what was read since it might have become a header, as the P of PUT, and didn't.
    """

    client: tuple[str, int] | None = None
    taken: bytes = b""


async def read_opening(peer: socket.socket, proxies: Sequence[Network]) -> Opening:
    """Waits until it is clear whether there is a header, for as long as that takes.

    Raises:
        RefusedHeadError: the header is malformed, or doesn't come from one of `proxies`.
        OSError: the connection has broken.
    """
    taken = b""
    while ahead := await first_bytes(peer, SIZE_BYTES_MAX - len(taken)):
        try:
            header = parse_proxy_header(taken + ahead)
        except MalformedProxyHeaderError as error:
            raise RefusedHeadError(
                HTTPStatus.BAD_REQUEST,
                f"The PROXY header is malformed: {error}. Have the proxy send version 1 or 2.",
            ) from error
        if header is NO_HEADER:
            break
        if header is not None:
            peer.recv(header.size_bytes - len(taken))
            _require_proxy(peer.getpeername()[0], proxies)
            return Opening(header.client)
        # Left where they are, they would make the socket readable without anything new.
        taken += peer.recv(len(ahead))
    return Opening(taken=taken)


def _require_proxy(host: str, proxies: Sequence[Network]) -> None:
    if not is_within(host, proxies):
        raise RefusedHeadError(
            HTTPStatus.BAD_REQUEST,
            f"No PROXY header is taken from {host}: send none, or add this address to "
            "server.proxy_networks.",
        )
