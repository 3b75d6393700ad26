"""Opens, closes and releases transports, and works around the event loops' faults in each step."""

from __future__ import annotations

import asyncio
import socket
from contextlib import ExitStack, suppress
from typing import TYPE_CHECKING, Any

import uvloop

if TYPE_CHECKING:
    import ssl
    from collections.abc import Callable


async def connect_socket(host: str, port: int) -> socket.socket:
    """Returns a non-blocking socket that is connected to the first responding address of a host.

    Raises:
        OSError: the name is unknown, or no address accepts the connection.
    """
    loop = asyncio.get_running_loop()
    *others, last = await loop.getaddrinfo(host, port, type=socket.SOCK_STREAM)

    async def connect(family: int, address: tuple[Any, ...]) -> socket.socket:
        with ExitStack() as cleanup:
            sock = cleanup.enter_context(socket.socket(family))
            sock.settimeout(0)
            await loop.sock_connect(sock, address)
            cleanup.pop_all()
            return sock

    for family, *_, address in others:
        with suppress(OSError):
            return await connect(family, address)
    return await connect(last[0], last[-1])


async def open_transport[P: asyncio.BaseProtocol](
    create_protocol: Callable[[], P],
    sock: socket.socket,
    tls: ssl.SSLContext | None,
    server_name: str,
    shutdown_timeout_s: float | None = None,
) -> P:
    """Performs the client's TLS handshake, if any. The caller must not use `sock` afterwards.

    If the peer has already reset the connection, uvloop closes the descriptor but leaves it in
    `sock`. The garbage collector would later close that number again, when it belongs to another
    file or connection. Source: uvloop 0.23, `Loop.create_connection`.

    Raises:
        OSError: the handshake failed.
    """
    loop = asyncio.get_running_loop()
    try:
        _, protocol = await loop.create_connection(
            create_protocol,
            sock=sock,
            ssl=tls,
            server_hostname=server_name if tls else None,
            ssl_shutdown_timeout=shutdown_timeout_s,
        )
    finally:
        if isinstance(loop, uvloop.Loop):
            sock.detach()
    return protocol


def close_transport(transport: asyncio.BaseTransport) -> None:
    """Closes a transport after its unsent data, unless the transport is already closing.

    If asyncio's TLS transport is closed again, or after its peer has closed it, each later call
    raises `AttributeError`, even `abort`. Source: Python 3.11, `_SSLProtocolTransport.close`.
    """
    if not transport.is_closing():
        transport.close()


def release_protocol(transport: asyncio.BaseTransport) -> None:
    """Makes a transport forget its `BufferedProtocol`. Call this when the connection is lost.

    A closed TLS transport keeps two bound methods of its protocol, which refers to the transport.
    This cycle would keep the TLS buffers. Source: uvloop 0.23, `SSLProtocol.connection_lost`.
    """
    is_uvloop = isinstance(asyncio.get_running_loop(), uvloop.Loop)
    if is_uvloop and transport.get_extra_info("sslcontext") is not None:
        transport.set_protocol(asyncio.BufferedProtocol())
