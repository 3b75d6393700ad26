"""Requests that end before their time: nothing is kept of them, and the log says by whose doing."""

from __future__ import annotations

import asyncio
import socket
import struct
from typing import TYPE_CHECKING

import pytest

from rucket.net.http.request_body import SMALL_BUFFER_BYTES
from rucket.ports.asgi import ClientGoneError
from rucket.service.data.upload_memory import UploadMemory
from tests.support.polling import wait_until_async
from tests.unit.net.http.serving import HOST, MIB, WAIT_S_MAX, Peer, Served, put, reply, serve

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from rucket.ports.asgi import Application, Receive, Scope, Send

    End = Callable[[Served, Peer], Awaitable[None]]

DEFECT = "closing a connection after an unexpected error"
PIECE_BEGUN_WITHIN_S = 0.1  # and it isn't handed over for longer than that


def reset(peer: Peer) -> None:
    """Ends a connection as a client does that has crashed."""
    client: socket.socket = peer.writer.get_extra_info("socket")
    client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    peer.writer.transport.abort()


async def until_no_connection(served: Served) -> None:
    """Waits until the server has forgotten all."""
    await wait_until_async(
        lambda: not (served.server._connections or _serving_tasks()), timeout_s=WAIT_S_MAX
    )


def _serving_tasks() -> list[asyncio.Task[object]]:
    return [task for task in asyncio.all_tasks() if "Connection._serve" in repr(task)]


class TestLargeBuffers:
    """The room of a body that breaks off is given back."""

    def _break_off(self, application: Application, end: End) -> None:
        async def scenario(served: Served) -> None:
            room = served.server.buffer_budget
            assert isinstance(room, UploadMemory)
            async with served.peer() as peer:
                peer.send(put(b"/", bytes(3 * MIB))[: 3 * SMALL_BUFFER_BYTES])
                async with asyncio.timeout(WAIT_S_MAX):
                    while not room.held_bytes:
                        await asyncio.sleep(0.001)
                await end(served, peer)
                await until_no_connection(served)
                async with asyncio.timeout(WAIT_S_MAX):
                    while room.held_bytes:
                        await asyncio.sleep(0.005)

        serve(scenario, application)

    def test_of_an_application_that_fails(self, caplog: pytest.LogCaptureFixture) -> None:
        """In the middle of a piece."""

        async def application(scope: Scope, receive: Receive, send: Send) -> None:
            del scope, send
            await asyncio.wait_for(receive(), PIECE_BEGUN_WITHIN_S)

        async def nothing(served: Served, peer: Peer) -> None:
            del served
            assert await peer.rest() == b""

        self._break_off(application, nothing)
        assert DEFECT in caplog.text

    def test_of_a_client_that_leaves(self, caplog: pytest.LogCaptureFixture) -> None:
        """In the middle of a piece; whoever answers it learns that nobody listens."""

        async def application(scope: Scope, receive: Receive, send: Send) -> None:
            del scope
            assert (await receive())["type"] == "http.disconnect"
            await reply(send, b"broken off")

        async def leave(served: Served, peer: Peer) -> None:
            del served
            reset(peer)

        self._break_off(application, leave)
        assert DEFECT not in caplog.text

    def test_of_a_connection_that_is_cancelled(self, caplog: pytest.LogCaptureFixture) -> None:
        """As all are when their process ends."""

        async def application(scope: Scope, receive: Receive, send: Send) -> None:
            del scope, send
            await receive()

        async def cancel(served: Served, peer: Peer) -> None:
            del peer
            (connection,) = served.server._connections
            connection._task.cancel()

        self._break_off(application, cancel)
        assert DEFECT not in caplog.text


class TestLog:
    """A client that leaves is no defect."""

    @pytest.mark.parametrize("is_notified", [True, False])
    def test_an_answer_that_a_client_does_not_wait_for_is_no_defect(
        self, caplog: pytest.LogCaptureFixture, *, is_notified: bool
    ) -> None:
        """Neither where the application passes on what `send` has said, nor where it just ends."""

        async def application(scope: Scope, receive: Receive, send: Send) -> None:
            del scope, receive
            headers = [(b"content-length", str(1024 * MIB).encode())]
            await send({"type": "http.response.start", "status": 200, "headers": headers})
            try:
                while True:
                    message = {"body": bytes(MIB), "more_body": True}
                    await send({"type": "http.response.body", **message})
            except ClientGoneError:
                if is_notified:
                    raise

        async def scenario(served: Served) -> None:
            async with served.peer() as peer:
                peer.send(b"GET / HTTP/1.1\r\n" + HOST + b"\r\n")
                await peer.reader.readexactly(1000)
                reset(peer)
                await until_no_connection(served)

        serve(scenario, application)
        assert DEFECT not in caplog.text

    def test_a_connection_error_of_a_client_that_left_is_no_defect(
        self, caplog: pytest.LogCaptureFixture
    ) -> None:
        """Whatever noticed it first."""

        async def application(scope: Scope, receive: Receive, send: Send) -> None:
            del scope, send
            while (await receive())["type"] != "http.disconnect":
                pass
            raise ConnectionResetError

        async def scenario(served: Served) -> None:
            async with served.peer() as peer:
                peer.send(b"GET / HTTP/1.1\r\n" + HOST + b"\r\n")
                await asyncio.sleep(0)
                reset(peer)
                await until_no_connection(served)

        serve(scenario, application)
        assert DEFECT not in caplog.text

    @pytest.mark.parametrize("error", [ValueError("of ours"), ConnectionResetError("of ours")])
    def test_a_defect_is_told_while_the_client_waits(
        self, error: Exception, caplog: pytest.LogCaptureFixture
    ) -> None:
        """Also where it is a connection of our own that has failed."""

        async def application(scope: Scope, receive: Receive, send: Send) -> None:
            del scope, receive, send
            raise error

        async def scenario(served: Served) -> None:
            async with served.peer() as peer:
                peer.send(b"GET / HTTP/1.1\r\n" + HOST + b"\r\n")
                assert await peer.rest() == b""

        serve(scenario, application)
        assert DEFECT in caplog.text
        assert "of ours" in caplog.text

    def test_an_answer_that_the_application_leaves_unfinished_is_a_defect(
        self, caplog: pytest.LogCaptureFixture
    ) -> None:
        """While there is somebody who waits for the rest."""

        async def application(scope: Scope, receive: Receive, send: Send) -> None:
            del scope, receive
            headers = [(b"content-length", b"10")]
            await send({"type": "http.response.start", "status": 200, "headers": headers})
            await send({"type": "http.response.body", "body": b"12345", "more_body": True})

        async def scenario(served: Served) -> None:
            async with served.peer() as peer:
                peer.send(b"GET / HTTP/1.1\r\n" + HOST + b"\r\n")
                with pytest.raises((asyncio.IncompleteReadError, ConnectionError)):
                    await peer.answer()

        serve(scenario, application)
        assert DEFECT in caplog.text
