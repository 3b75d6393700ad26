"""Accepting connections on a socket that other processes share."""

import asyncio
import socket

from rucket.net.sockets.acceptor import Acceptor


async def test_a_socket_that_was_shut_down_is_no_longer_polled():
    loop, errors = asyncio.get_running_loop(), []
    loop.set_exception_handler(lambda _, context: errors.append(context))
    listener = socket.create_server(("127.0.0.1", 0))
    listener.settimeout(0)
    acceptor = Acceptor(listener, socket.socket.close)

    listener.shutdown(socket.SHUT_RDWR)
    for _ in range(10):
        await asyncio.sleep(0)

    is_polled = loop.remove_reader(listener)
    acceptor.close()
    assert (errors, is_polled) == ([], False)
