"""What clients and nodes see of each other through the front, over real sockets."""

from __future__ import annotations

import asyncio
import socket
import struct
from contextlib import asynccontextmanager, suppress
from typing import TYPE_CHECKING

import pytest
import uvloop

from rucket_platform.front.health_checks import HealthChecker
from rucket_platform.front.listener import Listener
from rucket_platform.front.regions import Node, Region, Regions
from tests.support.async_servers import close_server
from tests.support.server import free_ports

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine

    Serve = Callable[[asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None]]

_HOST = "127.0.0.1"
_BODY = bytes(range(256)) * 128 * 1024


def run(course: Coroutine[None, None, None]) -> None:
    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        runner.run(asyncio.wait_for(course, 30))


class Front:
    """A listener before nodes of one region each."""

    def __init__(self, *ports: int, client_count_max: int = 100) -> None:
        nodes = [Node(f"http://{_HOST}:{port}", _HOST, port, is_healthy=True) for port in ports]
        self.regions = Regions([Region(f"region-{node.port}", (node,)) for node in nodes])
        self.regions.active = self.regions.regions[0]
        self.nodes = nodes
        self.listener = Listener(self.regions, client_count_max)
        (self.port,) = free_ports(1)

    async def connect(self) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        return await asyncio.open_connection(_HOST, self.port)


@asynccontextmanager
async def front_before(serve: Serve, **options: int) -> AsyncIterator[Front]:
    """A front whose first region refuses connections, and whose second one does as `serve` says."""
    server = await asyncio.start_server(serve, _HOST, 0)
    with socket.socket() as silent:
        silent.bind((_HOST, 0))  # without listening: it refuses, and nobody else gets the port
        ports = (silent.getsockname()[1], server.sockets[0].getsockname()[1])
        front = Front(*ports, **options)
        await front.listener.open(_HOST, front.port)
        try:
            yield front
        finally:
            await front.listener.close(0)
            await close_server(server)


async def echo_at_the_end(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Hears a client out, then answers."""
    with suppress(ConnectionResetError):
        writer.write(await reader.read())
        await writer.drain()
    writer.close()


async def cut(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Answers in part, then breaks off as a killed server does."""
    await reader.readline()
    writer.write(b"half")
    await writer.drain()
    await reader.readline()
    connected = writer.get_extra_info("socket")
    connected.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    writer.transport.abort()


async def say_much(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    writer.write(_BODY)
    await writer.drain()
    writer.close()


def test_a_client_may_end_its_part_and_still_hear_the_answer() -> None:
    """Every byte gets there and back, by the node that takes the connection."""

    async def course() -> None:
        async with front_before(echo_at_the_end) as front:
            reader, writer = await front.connect()
            writer.write(_BODY)
            writer.write_eof()

            assert await reader.read() == _BODY
            assert [node.is_healthy for node in front.nodes] == [False, True]
            writer.close()

    run(course())


def test_an_answer_that_breaks_off_doesn_t_look_whole() -> None:
    """The client is reset as the front was."""

    async def course() -> None:
        async with front_before(cut) as front:
            reader, writer = await front.connect()
            writer.write(b"ask\n")
            assert await reader.readexactly(4) == b"half"
            writer.write(b"go on\n")

            with pytest.raises(ConnectionResetError):
                await reader.read()

    run(course())


def test_who_reads_slowly_is_waited_for() -> None:
    """The front keeps little of what a node says meanwhile, and loses none of it."""

    async def course() -> None:
        async with front_before(say_much) as front:
            client = socket.create_connection((_HOST, front.port))
            while not front.nodes[1].connections:
                await asyncio.sleep(0.01)
            (server,) = front.nodes[1].connections
            while server._other is None or server._transport.is_reading():
                await asyncio.sleep(0.01)
            assert server._other._transport.get_write_buffer_size() < 1024 * 1024

            client.settimeout(0)
            reader, writer = await asyncio.open_connection(sock=client)
            assert await reader.read() == _BODY
            writer.close()

    run(course())


def test_one_client_too_many_is_reset_at_once() -> None:
    """The others aren't disturbed, and there is room again when one has gone."""

    async def course() -> None:
        async with front_before(echo_at_the_end, client_count_max=1) as front:
            first, to_first = await front.connect()
            to_first.write(b"first")
            second, _ = await front.connect()
            with pytest.raises(ConnectionResetError):
                await second.read()
            to_first.write_eof()
            assert await first.read() == b"first"

            to_first.close()
            while front.listener._clients:
                await asyncio.sleep(0.01)
            third, to_third = await front.connect()
            to_third.write_eof()
            assert await third.read() == b""
            to_third.close()

    run(course())


def test_an_end_lets_clients_finish() -> None:
    """New ones are refused meanwhile; who doesn't finish in time is cut."""

    async def course() -> None:
        async with front_before(echo_at_the_end) as front:
            finishing, to_finish = await front.connect()
            staying, _ = await front.connect()
            while len(front.nodes[1].connections) < 2:
                await asyncio.sleep(0.01)
            closing = asyncio.create_task(front.listener.close(0.5))
            await asyncio.sleep(0)
            with pytest.raises(ConnectionRefusedError):
                await front.connect()
            to_finish.write(b"last words")
            to_finish.write_eof()

            assert await finishing.read() == b"last words"
            to_finish.close()
            await closing
            with pytest.raises(ConnectionResetError):
                await staying.read()

    run(course())


async def say_nothing(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """As a machine that stands still: connections are made, and that is all."""
    with suppress(ConnectionResetError):
        while await reader.read(1000):
            pass
    writer.close()


def test_clients_need_not_wait_for_a_machine_that_is_gone() -> None:
    """Their connections are reset once neither they nor checks hear anything from it."""

    async def course() -> None:
        async with front_before(say_nothing) as front:
            reader, writer = await front.connect()
            writer.write(b"is anybody there?")
            watch = HealthChecker(front.regions, interval_s=0.1, idle_timeout_s=1)
            watching = asyncio.create_task(watch.run())

            with pytest.raises(ConnectionResetError):
                await reader.read()
            assert not any(node.is_healthy for node in front.nodes)
            watching.cancel()

    run(course())
