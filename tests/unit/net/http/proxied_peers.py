"""Connections from trusted proxies and from other addresses."""

from __future__ import annotations

import asyncio
import socket
from contextlib import asynccontextmanager
from dataclasses import replace
from ipaddress import ip_network
from typing import TYPE_CHECKING

from tests.unit.net.http.serving import LIMITS, Peer

if TYPE_CHECKING:
    import ssl
    from collections.abc import AsyncIterator

    from tests.unit.net.http.serving import Served

PROXY, STRANGER, CLIENT = "127.0.8.1", "127.0.9.1", "192.0.2.7"
PROXIES = (ip_network("127.0.8.0/24"),)
PATIENT = replace(LIMITS, head_timeout_s=3600.0)


@asynccontextmanager
async def peer_at(
    served: Served, source: str, first: bytes, tls: ssl.SSLContext | None = None
) -> AsyncIterator[Peer]:
    """A connection that has said `first`, before any TLS."""
    connected = socket.create_connection(served.address, source_address=(source, 0))
    connected.sendall(first)
    name = None if tls is None else served.address[0]
    reader, writer = await asyncio.open_connection(sock=connected, ssl=tls, server_hostname=name)
    try:
        yield Peer(reader, writer)
    finally:
        writer.close()
