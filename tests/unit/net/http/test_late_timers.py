"""A busy event loop runs its timers before it reads. The server must not blame the client."""

from __future__ import annotations

import asyncio
import socket
import time
from dataclasses import replace
from ipaddress import ip_network
from typing import TYPE_CHECKING

import pytest

from rucket.net.http import connection as connection_module
from rucket.net.http.server import CHECK_INTERVAL_S
from tests.unit.net.http.serving import HOST, LIMITS, Served, put, reply, serve

if TYPE_CHECKING:
    from rucket.net.http.connection import Connection
    from rucket.ports.asgi import Receive, Scope, Send

REQUEST = put(b"/a", b"body")


def only_connection(served: Served) -> Connection:
    (connection,) = served.server._connections
    return connection


def in_an_hour() -> float:
    return asyncio.get_running_loop().time() + 3600


@pytest.mark.parametrize("proxies", [(), (ip_network("127.0.0.1"),)], ids=["idle", "handshake"])
def test_a_request_that_arrives_while_the_event_loop_is_blocked_is_served(proxies):
    timeout_s = 0.5

    async def scenario(served: Served) -> None:
        loop = asyncio.get_running_loop()
        with socket.create_connection(served.address) as client:
            while not served.server._connections:
                await asyncio.sleep(0)
            await asyncio.sleep(0.01)

            def send_and_block() -> None:
                loop.remove_reader(ours)
                client.sendall(REQUEST)
                time.sleep(timeout_s + 2 * CHECK_INTERVAL_S)

            # The loop blocks while it handles the input of another socket.
            ours, theirs = socket.socketpair()
            with ours, theirs:
                loop.add_reader(ours, send_and_block)
                theirs.send(b"x")
                client.settimeout(0)

                assert (await loop.sock_recv(client, 1024)).startswith(b"HTTP/1.1 200")

    serve(scenario, limits=replace(LIMITS, head_timeout_s=timeout_s), proxies=proxies)


def test_a_request_that_has_been_read_but_not_parsed_is_served():
    async def scenario(served: Served) -> None:
        async with served.peer() as peer:
            peer.send(REQUEST)
            await peer.answer()
            connection = only_connection(served)

            connection.get_buffer(-1)[: len(REQUEST)] = REQUEST
            connection.buffer_updated(len(REQUEST))
            connection.check(in_an_hour())

            assert (await peer.answer())[0] == 200

    serve(scenario)


def test_input_that_never_becomes_a_request_cannot_keep_a_connection_open():
    async def scenario(served: Served) -> None:
        async with served.peer() as peer:
            peer.send(REQUEST)
            await peer.answer()
            connection = only_connection(served)

            for _ in range(10):
                connection.get_buffer(-1)[:2] = b"\r\n"
                connection.buffer_updated(2)
                connection.check(asyncio.get_running_loop().time() + LIMITS.head_timeout_s)

            assert connection._transport.is_closing()

    serve(scenario)


def test_a_request_that_arrives_before_the_shutdown_is_served():
    async def scenario(served: Served) -> None:
        loop = asyncio.get_running_loop()
        with socket.create_connection(served.address) as client:
            client.settimeout(0)
            client.send(REQUEST)
            await loop.sock_recv(client, 1024)

            client.send(REQUEST)
            only_connection(served).stop()

            assert b"connection: close" in await loop.sock_recv(client, 1024)

    serve(scenario)


def test_a_slow_reader_receives_the_whole_last_response(monkeypatch):
    monkeypatch.setattr(connection_module, "LINGER_S", 0)
    body, is_sent = bytes(8 << 20), asyncio.Event()

    async def application(_: Scope, __: Receive, send: Send) -> None:
        connection._transport.set_write_buffer_limits(2 * len(body))
        await reply(send, body)
        is_sent.set()

    async def scenario(served: Served) -> None:
        nonlocal connection
        async with served.peer() as peer:
            while not served.server._connections:
                await asyncio.sleep(0)
            connection = only_connection(served)
            peer.writer.transport.pause_reading()
            peer.send(b"GET / HTTP/1.1\r\n" + HOST + b"connection: close\r\n\r\n")
            await is_sent.wait()

            connection.check(asyncio.get_running_loop().time() + 1)
            peer.writer.transport.resume_reading()

            assert (await peer.answer())[2] == body

    connection = None
    serve(scenario, application)


def test_one_late_check_does_not_abort_a_response():
    body = bytes(16 << 20)

    async def application(_: Scope, __: Receive, send: Send) -> None:
        await reply(send, body)

    async def scenario(served: Served) -> None:
        async with served.peer() as peer:
            peer.writer.transport.pause_reading()
            peer.send(b"GET / HTTP/1.1\r\n" + HOST + b"\r\n")
            while not any(one._write_waiter for one in served.server._connections):
                await asyncio.sleep(0)

            only_connection(served).check(asyncio.get_running_loop().time())
            only_connection(served).check(in_an_hour())
            peer.writer.transport.resume_reading()

            assert (await peer.answer())[2] == body

    serve(scenario, application)
