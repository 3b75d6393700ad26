"""Passing a connected socket to the event loop."""

import asyncio
import re
import select
import socket
import ssl
from pathlib import Path

import pytest
import uvloop

import rucket
from rucket.net.sockets.client_transports import open_transport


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
