"""Passing a connected socket to the event loop, and closing its transport."""

import asyncio
import re
import select
import socket
import ssl
from pathlib import Path

import pytest
import uvloop

import rucket
from rucket.net.http.connection import Connection
from rucket.net.http.server import HttpServer
from rucket.net.sockets.client_transports import open_transport
from rucket.runtime.system import SystemClock
from rucket.service.data.upload_memory import UploadMemory
from tests.unit.cluster.loopback_cluster import contexts
from tests.unit.net.http.serving import LIMITS, echo, refuse


@pytest.mark.parametrize("create_loop", [uvloop.new_event_loop, asyncio.SelectorEventLoop])
def test_a_connection_that_was_reset_does_not_keep_its_closed_descriptor(create_loop):
    with socket.create_server(("127.0.0.1", 0)) as listener:
        sock = socket.create_connection(listener.getsockname())
    poller = select.poll()
    poller.register(sock)
    while not poller.poll(1000)[0][1] & select.POLLHUP:
        pass

    with asyncio.Runner(loop_factory=create_loop) as runner:
        with pytest.raises(ConnectionError):
            runner.run(open_transport(asyncio.Protocol, sock, ssl.create_default_context(), "peer"))
        runner.run(asyncio.sleep(0))

    assert sock.fileno() == -1


def test_no_other_module_passes_a_client_socket_to_the_event_loop():
    sources = Path(rucket.__file__).parent.rglob("*.py")
    call = re.compile(r"\.create_connection\((?:.*\n){0,4}?.*\bsock=")

    assert [each.name for each in sources if call.search(each.read_text())] == [
        "client_transports.py"
    ]


@pytest.mark.parametrize("create_loop", [uvloop.new_event_loop, asyncio.SelectorEventLoop])
def test_a_tls_connection_can_be_aborted_after_it_was_stopped_twice(create_loop, tmp_path):
    server_tls, client_tls = contexts(tmp_path)
    connections = []

    class Recorded(Connection):
        def connection_made(self, transport):
            super().connection_made(transport)
            connections.append(self)

    async def scenario():
        server = HttpServer(echo, refuse, LIMITS, SystemClock(), UploadMemory())
        server.connection_type = Recorded
        address = await server.listen("127.0.0.1", 0, server_tls)
        reader, writer = await asyncio.open_connection(*address, ssl=client_tls)
        try:
            writer.write(b"GET / HTTP/1.1\r\nhost: x\r\n\r\n")
            await reader.readuntil(b"GET /? ")
            (connection,) = connections
            connection.stop()
            connection.stop()
            connection.abort()
            assert await reader.read() == b""
        finally:
            writer.transport.abort()
            await server.stop(1.0)

    with asyncio.Runner(loop_factory=create_loop) as runner:
        runner.run(scenario())
        runner.run(asyncio.sleep(0))


def test_no_other_network_module_closes_a_transport():
    sources = (Path(rucket.__file__).parent / "net").rglob("*.py")

    assert [each.name for each in sources if "transport.close()" in each.read_text()] == [
        "client_transports.py"
    ]
