"""TCP links that delay all traffic between regions, and that can be cut or slowed down."""

from __future__ import annotations

import asyncio
from contextlib import AsyncExitStack, asynccontextmanager, closing, suppress
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Collection, Sequence

DELAY_S: Final = 0.1
_HOST: Final = "127.0.0.1"
_CHUNK_BYTES: Final = 256 * 1024


class LinkRoute(NamedTuple):
    """The port through which one region reaches one node of another region."""

    source: str
    target: str
    port: int
    target_port: int


class DistantLink:
    """Relays the connections of one route. Call its methods in the event loop.

    Attributes:
        delay_s: The time that data takes in each direction.
    """

    def __init__(self, route: LinkRoute) -> None:
        self.route = route
        self.delay_s = DELAY_S
        self._is_open = asyncio.Event()
        self._is_open.set()
        self._refuses = False
        self._connections: set[asyncio.Task[None]] = set()

    @asynccontextmanager
    async def serve(self) -> AsyncIterator[None]:
        """Relay connections until the context ends."""
        server = await asyncio.start_server(self._accept, _HOST, self.route.port)
        try:
            with closing(server):
                yield
        finally:
            self.cut(is_silent=False)
            await asyncio.gather(*self._connections, return_exceptions=True)

    def cut(self, *, is_silent: bool) -> None:
        """Hold back all traffic if `is_silent` is set. Otherwise, close every connection."""
        self._is_open.clear()
        self._refuses = not is_silent
        for connection in self._connections if self._refuses else ():
            connection.cancel()

    def heal(self) -> None:
        """End the cut and the additional delay. Connections that have not timed out continue."""
        self.delay_s = DELAY_S
        self._refuses = False
        self._is_open.set()

    def _accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if self._refuses:
            writer.transport.abort()
            return
        connection = asyncio.create_task(self._relay(reader, writer))
        self._connections.add(connection)
        connection.add_done_callback(self._connections.discard)
        connection.add_done_callback(lambda _: writer.close())

    async def _relay(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await self._is_open.wait()
        with suppress(OSError):
            far_reader, far_writer = await asyncio.open_connection(_HOST, self.route.target_port)
            with closing(far_writer):
                await asyncio.gather(self._copy(reader, far_writer), self._copy(far_reader, writer))

    async def _copy(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        chunks: asyncio.Queue[tuple[float, bytes]] = asyncio.Queue()
        now_s = asyncio.get_running_loop().time

        async def receive() -> None:
            with suppress(OSError):
                while chunk := await reader.read(_CHUNK_BYTES):
                    chunks.put_nowait((now_s() + self.delay_s, chunk))
            chunks.put_nowait((now_s() + self.delay_s, b""))

        async def deliver() -> None:
            while True:
                due_s, chunk = await chunks.get()
                await asyncio.sleep(due_s - now_s())
                while not self._is_open.is_set():
                    await self._is_open.wait()
                if not chunk or writer.is_closing():
                    writer.close()
                    return
                writer.write(chunk)

        await asyncio.gather(receive(), deliver())


class DistantLinks:
    """The links between all regions."""

    def __init__(self, routes: Sequence[LinkRoute]) -> None:
        self._links = [DistantLink(route) for route in routes]

    @asynccontextmanager
    async def serve(self) -> AsyncIterator[None]:
        """Relay connections until the context ends."""
        async with AsyncExitStack() as stack:
            for link in self._links:
                await stack.enter_async_context(link.serve())
            yield

    def cut(self, pairs: Collection[tuple[str, str]], *, is_silent: bool) -> None:
        """Cut the connections that the first region of each pair opens to the second."""
        for link in self._links:
            if (link.route.source, link.route.target) in pairs:
                link.cut(is_silent=is_silent)

    def slow_down(self, pairs: Collection[tuple[str, str]], delay_s: float) -> None:
        """Add a delay to the connections that the first region of each pair opens to the second."""
        for link in self._links:
            if (link.route.source, link.route.target) in pairs:
                link.delay_s = DELAY_S + delay_s

    def heal(self) -> None:
        """End all cuts and additional delays."""
        for link in self._links:
            link.heal()
