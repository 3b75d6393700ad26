"""Handshakes, over real sockets: who doesn't get through with one takes a place for a while."""

from __future__ import annotations

import asyncio
import errno
import resource
import socket
import ssl
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING

import pytest
import uvloop

from rucket.net.http.limits import HttpLimits
from rucket.net.http.server import OVERFLOW_CONNECTIONS_MAX, HttpServer
from rucket.ports.asgi import IS_OVER_CONNECTION_LIMIT
from rucket.runtime.system import SystemClock
from rucket.service.data.upload_memory import UploadMemory
from tests.support.certificates import write_certificate
from tests.support.polling import wait_until_async
from tests.unit.net.http.serving import (
    HOST,
    MIB,
    WAIT_S_MAX,
    Peer,
    Served,
    echo,
    put,
    refuse,
    reply,
    serve,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator
    from pathlib import Path

    from rucket.net.http.connection import Connection
    from rucket.ports.asgi import Receive, Scope, Send

LIMIT = 3
TIMEOUT_S = 1.0
LIMITS = HttpLimits(LIMIT, 8192, head_timeout_s=TIMEOUT_S, send_timeout_s=10.0)
PATIENT = HttpLimits(LIMIT, 8192, head_timeout_s=3600.0, send_timeout_s=10.0)
_WIRE = b"GET / HTTP/1.1\r\n" + HOST + b"\r\n"


@dataclass(frozen=True, slots=True)
class Contexts:
    """Of both sides."""

    server: ssl.SSLContext
    client: ssl.SSLContext


@pytest.fixture
def contexts(tmp_path: Path) -> Contexts:
    write_certificate(tmp_path, "127.0.0.1")
    server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    server.load_cert_chain(tmp_path / "cert.pem", tmp_path / "key.pem")
    return Contexts(server, ssl.create_default_context(cafile=str(tmp_path / "cert.pem")))


async def whether_too_many(scope: Scope, receive: Receive, send: Send) -> None:
    """Answers with what the server thinks of the connection."""
    del receive
    await reply(send, b"too many" if scope[IS_OVER_CONNECTION_LIMIT] else b"served")


async def ask(peer: Peer) -> bytes:
    """The answer to a GET."""
    peer.send(_WIRE)
    return (await peer.answer())[2]


@contextmanager
def silent_clients(served: Served, count: int) -> Iterator[list[socket.socket]]:
    """Connections on which nothing is sent."""
    with ExitStack() as stack:
        clients = [stack.enter_context(socket.socket()) for _ in range(count)]
        for client in clients:
            client.settimeout(0)
            assert client.connect_ex(served.address) in (0, errno.EINPROGRESS)
        yield clients


async def until_counted(served: Served, count: int) -> None:
    """Waits until there are so many connections."""
    await wait_until_async(lambda: len(served.server._connections) == count, timeout_s=WAIT_S_MAX)


async def until_ended(client: socket.socket) -> None:
    """Waits until the server has hung up, with an alert at the most."""
    loop = asyncio.get_running_loop()
    async with asyncio.timeout(WAIT_S_MAX):
        with suppress(ConnectionResetError):
            while await loop.sock_recv(client, 1024):
                pass


def test_who_has_shaken_hands_is_served(contexts: Contexts) -> None:
    """With bodies of any size, and by the scheme that was used."""

    async def application(scope: Scope, receive: Receive, send: Send) -> None:
        size_bytes = 0
        while True:
            message = await receive()
            size_bytes += len(message["body"])
            if not message["more_body"]:
                break
        await reply(send, f"{scope['scheme']} {scope['client'][0]} {size_bytes}".encode())

    async def scenario(served: Served) -> None:
        async with served.peer(contexts.client) as peer:
            for size_bytes in (0, 10, 3 * MIB):
                peer.send(put(b"/", bytes(size_bytes)))
                assert (await peer.answer())[2] == b"https 127.0.0.1 %d" % size_bytes

    serve(scenario, application, tls=contexts.server)


def test_a_client_that_says_nothing_is_hung_up_on(contexts: Contexts) -> None:
    """When the time for a head is over, and not before; nothing is kept of it."""

    async def scenario(served: Served) -> None:
        with silent_clients(served, 1) as (client,):
            started_s = asyncio.get_running_loop().time()
            await until_counted(served, 1)
            await until_ended(client)

            assert asyncio.get_running_loop().time() - started_s > TIMEOUT_S / 2
            await until_counted(served, 0)

    serve(scenario, whether_too_many, LIMITS, contexts.server)


def test_silent_clients_take_places_until_their_time_is_over(contexts: Contexts) -> None:
    """Whoever comes on top of them is told that there are too many; when they are gone, it is
    served.
    """

    async def scenario(served: Served) -> None:
        with silent_clients(served, LIMIT):
            await until_counted(served, LIMIT)
            async with served.peer(contexts.client) as peer:
                assert await ask(peer) == b"too many"
                async with asyncio.timeout(WAIT_S_MAX):
                    while await ask(peer) != b"served":
                        await asyncio.sleep(0.01)

    serve(scenario, whether_too_many, LIMITS, contexts.server)


def test_no_more_than_can_be_answered_are_let_in(
    contexts: Contexts, request: pytest.FixtureRequest
) -> None:
    """Further ones are hung up on at once, however long the others may take."""
    allowed = LIMIT + OVERFLOW_CONNECTIONS_MAX
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    request.addfinalizer(lambda: resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard)))
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, min(hard, 4 * allowed)), hard))

    async def scenario(served: Served) -> None:
        with silent_clients(served, allowed) as clients:
            await until_counted(served, allowed)
            with silent_clients(served, 3) as further:
                for client in further:
                    await until_ended(client)
            assert len(served.server._connections) == allowed
            for client in clients:
                client.close()
            await until_counted(served, 0)
            async with served.peer(contexts.client) as peer:
                assert await ask(peer) == b"served"

    serve(scenario, whether_too_many, PATIENT, contexts.server)


@pytest.mark.parametrize("sent", [_WIRE, b"\x16\x03\x01\xff\xff" + bytes(40)])
def test_what_is_no_handshake_keeps_no_place(sent: bytes, contexts: Contexts) -> None:
    """It is refused at once."""

    async def scenario(served: Served) -> None:
        for _ in range(2 * LIMIT):
            with silent_clients(served, 1) as (client,):
                await asyncio.get_running_loop().sock_sendall(client, sent)
                await until_ended(client)
        await until_counted(served, 0)

    serve(scenario, whether_too_many, PATIENT, contexts.server)


def test_who_speaks_plain_http_is_told_that_this_is_tls(
    contexts: Contexts, caplog: pytest.LogCaptureFixture
) -> None:
    """At once and in its own language; the log has one line for many such clients."""

    async def scenario(served: Served) -> None:
        for request in (_WIRE, put(b"/", bytes(100)), b"P"):
            async with served.peer() as peer:
                peer.send(request)
                status, _, body = await peer.answer()

                assert (status, b"https://" in body) == (400, True)
                assert await peer.rest() == b""
        await until_counted(served, 0)
        async with served.peer(contexts.client) as peer:
            assert await ask(peer) == b"served"

    serve(scenario, whether_too_many, PATIENT, contexts.server)

    assert [record.levelname for record in caplog.records] == ["WARNING"]
    assert "https://" in caplog.text


def test_a_handshake_that_breaks_off_keeps_no_place(contexts: Contexts) -> None:
    """Its client has left in the middle of it."""

    async def scenario(served: Served) -> None:
        for _ in range(2 * LIMIT):
            with silent_clients(served, 1) as (client,):
                await asyncio.get_running_loop().sock_sendall(client, b"\x16")
                await until_counted(served, 1)
            await until_counted(served, 0)

    serve(scenario, whether_too_many, PATIENT, contexts.server)


def test_stopping_does_not_wait_for_handshakes(contexts: Contexts) -> None:
    """They are ended at once."""

    async def scenario(served: Served) -> None:
        with silent_clients(served, LIMIT) as clients:
            await until_counted(served, LIMIT)
            async with asyncio.timeout(WAIT_S_MAX):
                await served.server.stop(3600.0)
            for client in clients:
                await until_ended(client)

    serve(scenario, whether_too_many, PATIENT, contexts.server)


def test_nobody_is_lost_when_the_system_has_no_files_left(
    contexts: Contexts, caplog: pytest.LogCaptureFixture
) -> None:
    """Who can't be accepted waits until there are some again."""
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)

    async def scenario(served: Served) -> None:
        with silent_clients(served, 1):
            pass
        await until_counted(served, 0)
        connecting = asyncio.ensure_future(_request(served, contexts))
        await asyncio.sleep(0)
        resource.setrlimit(resource.RLIMIT_NOFILE, (3, limits[1]))
        try:
            async with asyncio.timeout(WAIT_S_MAX):
                while "cannot accept connections" not in caplog.text:
                    await asyncio.sleep(0.005)
        finally:
            resource.setrlimit(resource.RLIMIT_NOFILE, limits)
        async with asyncio.timeout(WAIT_S_MAX):
            assert await connecting == b"served"

    serve(scenario, whether_too_many, LIMITS, contexts.server)


async def _request(served: Served, contexts: Contexts) -> bytes:
    async with served.peer(contexts.client) as peer:
        return await ask(peer)


def test_stopping_ends_who_has_just_connected(contexts: Contexts) -> None:
    """It has its place already, and nothing else yet."""

    async def scenario(served: Served) -> None:
        with silent_clients(served, 1) as (client,):
            while not served.server._connections:
                await asyncio.sleep(0)
            await served.server.stop(WAIT_S_MAX)
            await until_ended(client)

    serve(scenario, whether_too_many, PATIENT, contexts.server)


@pytest.mark.parametrize("new_loop", [asyncio.new_event_loop, uvloop.new_event_loop])
def test_a_listener_that_closes_leaves_later_connections_alone(
    new_loop: Callable[[], asyncio.AbstractEventLoop], contexts: Contexts
) -> None:
    """Though a handshake is over at that very moment: what has its descriptor next is another
    connection, maybe of another server.
    """

    async def scenario() -> None:
        loop = asyncio.get_running_loop()
        closing, other = (
            HttpServer(whether_too_many, refuse, PATIENT, SystemClock(), UploadMemory())
            for _ in range(2)
        )
        address = await closing.listen("127.0.0.1", 0, contexts.server)
        other_address = await other.listen("127.0.0.1", 0, contexts.server)
        opened = closing.opened

        def close_once_shaken(connection: Connection) -> bool:
            if connection in closing._connections:
                assert closing._listener is not None
                loop.call_soon(closing._listener.close)
            return opened(connection)

        closing.opened = close_once_shaken  # type: ignore[method-assign]
        # All at once: the next descriptors are those that the listener gives back.
        first, *later = (socket.socket() for _ in range(1 + LIMIT))
        peers = []
        async with asyncio.timeout(WAIT_S_MAX):
            peers.append(await _shake_hands(first, address, contexts))
            for client in later:
                peers.append(await _shake_hands(client, other_address, contexts))
                assert await ask(peers[-1]) == b"served"
            for peer in peers:
                peer.writer.close()
                with suppress(ConnectionError):
                    await peer.writer.wait_closed()
        for server in (closing, other):
            await server.stop(WAIT_S_MAX)

    with asyncio.Runner(loop_factory=new_loop) as runner:
        runner.run(scenario())


async def _shake_hands(client: socket.socket, address: tuple[str, int], contexts: Contexts) -> Peer:
    client.settimeout(0)
    await asyncio.get_running_loop().sock_connect(client, address)
    return Peer(
        *await asyncio.open_connection(sock=client, ssl=contexts.client, server_hostname=address[0])
    )


@pytest.mark.parametrize("create_loop", [uvloop.new_event_loop, asyncio.SelectorEventLoop])
def test_a_stop_waits_for_a_connection_whose_handshake_has_just_completed(create_loop, contexts):
    stops, events = [], []

    async def stop(server):
        await server.stop(WAIT_S_MAX)
        events.append("stopped")

    async def scenario():
        server = HttpServer(echo, refuse, PATIENT, SystemClock(), UploadMemory())

        class Stopping(server.connection_type):
            def connection_made(self, transport):
                super().connection_made(transport)
                stops.append(asyncio.create_task(stop(server)))

            def connection_lost(self, exc):
                events.append("closed")
                super().connection_lost(exc)

        server.connection_type = Stopping
        address = await server.listen("127.0.0.1", 0, contexts.server)
        async with Served(server, address).peer(contexts.client) as peer:
            await peer.rest()
        await stops[0]

    with asyncio.Runner(loop_factory=create_loop) as runner:
        runner.run(scenario())

    assert events == ["closed", "stopped"]
