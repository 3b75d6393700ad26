"""Accepts clients, connects each client to a node, and shuts down gracefully."""

from __future__ import annotations

import asyncio
import errno
import logging
from contextlib import contextmanager
from typing import TYPE_CHECKING, Final

from rucket_platform.front.client import ClientConnection, Gate
from rucket_platform.front.proxy_header import proxy_header
from rucket_platform.front.relay import RelayConnection

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket_platform.front.regions import Node, Regions
    from rucket_platform.front.relay import AddressPair

_BACKLOG: Final = 1024
_CONNECT_TIMEOUT_S: Final = 2.0
_ROUNDS_MAX: Final = 4
"""How often a client is offered to the nodes, which may fail or be replaced meanwhile."""
_REPORT_INTERVAL_S: Final = 60.0
_LOCAL_RESOURCE_ERRORS: Final = frozenset(
    {errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM, errno.EADDRNOTAVAIL}
)
"""Errors caused by local resource exhaustion, which do not count against a node's health."""


_logger = logging.getLogger(__name__)


class Listener:
    """The load balancer's listening socket.

    Args:
        regions: The regions to route clients to.
        client_count_max: The connection limit. Excess connections are reset instead of queued.
            Held clients count toward the limit.
    """

    def __init__(self, regions: Regions, client_count_max: int) -> None:
        self._regions = regions
        self._client_count_max = client_count_max
        self._clients: set[ClientConnection] = set()
        self._gate = Gate()
        self._tasks: set[asyncio.Task[None]] = set()
        self._is_empty = asyncio.Event()
        self._is_empty.set()
        self._reported_full_s = -_REPORT_INTERVAL_S
        self._server: asyncio.Server | None = None
        regions.on_move.append(self._evict_clients)

    @property
    def busy_count(self) -> int:
        """The number of clients that have a request in flight."""
        return sum(client.is_busy for client in self._clients)

    @property
    def forwarded_count(self) -> int:
        """A number that grows whenever data passes between any client and its node."""
        return self._gate.forwarded_count

    @contextmanager
    def holding(self) -> Iterator[None]:
        """Hold new connections and new requests until the block ends."""
        self._gate.is_open.clear()
        try:
            yield
        finally:
            self._gate.is_open.set()
            for client in tuple(self._clients):
                client.release()

    def interrupt(self) -> None:
        """End every connection that has, or may have, a request in flight."""
        for client in tuple(self._clients):
            client.interrupt()

    async def open(self, host: str, port: int, *, shares_port: bool = False) -> None:
        """Start accepting clients. `shares_port` lets a second load balancer bind the same port.

        Raises:
            OSError: The address could not be bound.
        """
        loop = asyncio.get_running_loop()
        self._server = await loop.create_server(
            self._new_client, host, port, backlog=_BACKLOG, reuse_port=shares_port
        )

    async def close(self, wait_timeout_s: float) -> None:
        """Stop accepting clients.

        Connections that are still open after `wait_timeout_s` are reset.
        """
        if self._server is not None:
            self._server.close()
        try:
            async with asyncio.timeout(wait_timeout_s):
                await self._is_empty.wait()
        except TimeoutError:
            _logger.warning("closing %d connections that are still open", len(self._clients))
        for task in self._tasks:
            task.cancel()
        for client in tuple(self._clients):
            client.reset()
        await self._is_empty.wait()

    def _new_client(self) -> ClientConnection:
        client: ClientConnection = ClientConnection(
            self._gate, lambda _: self._accept(client), lambda: self._untrack(client, self._clients)
        )
        return client

    def _evict_clients(self) -> None:
        for client in tuple(self._clients):
            if client.evict():
                self._start_routing(client)

    def _accept(self, client: ClientConnection) -> None:
        self._clients.add(client)
        self._is_empty.clear()
        if len(self._clients) > self._client_count_max:
            self._report_full()
            client.reset()
            return
        self._start_routing(client)

    def _start_routing(self, client: ClientConnection) -> None:
        if (addresses := client.addresses()) is None:
            client.reset()
            return
        task = asyncio.get_running_loop().create_task(self._route_client(client, addresses))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    def _untrack[Side: RelayConnection](self, side: Side, connections: set[Side]) -> None:
        connections.discard(side)
        if not self._clients and not any(node.connections for node in self._regions.nodes):
            self._is_empty.set()

    async def _route_client(self, client: ClientConnection, addresses: AddressPair) -> None:
        """Connect a client to the first node of the active region that accepts the connection."""
        for _ in range(_ROUNDS_MAX):
            await self._gate.is_open.wait()
            region = self._regions.active
            if client.has_ended or region is None:
                break
            for node in self._regions.candidates():
                server = await self._connect(node, addresses)
                if self._regions.active is not region or not self._gate.is_open.is_set():
                    if server is not None:
                        server.close()
                    break
                if server is not None:
                    client.join(server)
                    server.join(client)
                    return
            else:
                if not region.is_up:
                    break
        client.reset()

    async def _connect(self, node: Node, addresses: AddressPair) -> RelayConnection | None:
        def send_proxy_header(side: RelayConnection) -> None:
            side.send(proxy_header(*addresses))

        server = RelayConnection(
            send_proxy_header if node.receives_client_addresses else None,
            lambda: self._untrack(server, node.connections),
        )
        self._regions.track_connection(node, server)
        loop = asyncio.get_running_loop()
        is_connected = False
        try:
            async with asyncio.timeout(_CONNECT_TIMEOUT_S):
                await loop.create_connection(lambda: server, node.host, node.port)
            is_connected = True
        except TimeoutError:
            node.record_check(is_ready=False)
        except OSError as error:
            if error.errno not in _LOCAL_RESOURCE_ERRORS:
                node.mark_unhealthy()
        finally:
            if not is_connected:
                self._untrack(server, node.connections)
        self._regions.report_changes()
        return server if is_connected else None

    def _report_full(self) -> None:
        now_s = asyncio.get_running_loop().time()
        if now_s - self._reported_full_s >= _REPORT_INTERVAL_S:
            self._reported_full_s = now_s
            _logger.warning(
                "the limit of %d open connections has been reached, so new connections are reset",
                self._client_count_max,
            )
