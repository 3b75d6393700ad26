"""Messages come out of a stream as they went in, however it is cut into pieces."""

from __future__ import annotations

import asyncio
import socket
from typing import TYPE_CHECKING

import pytest
import uvloop
from hypothesis import given, settings
from hypothesis import strategies as st

from rucket.net.sockets import framed_connection
from rucket.net.sockets.framed_connection import FramedConnection
from rucket.ports.transport import ConnectionLostError

if TYPE_CHECKING:
    from collections.abc import Callable


class _Pipe(asyncio.Transport):
    """Keeps what is written."""

    def __init__(self) -> None:
        super().__init__()
        self.written = b""

    def write(self, data: bytes) -> None:
        self.written += data

    def get_write_buffer_size(self) -> int:
        return 0

    def is_closing(self) -> bool:
        return False

    def close(self) -> None:
        pass


@settings(max_examples=100)
@given(
    messages=st.lists(st.binary(max_size=20)),
    piece_sizes=st.lists(st.integers(1, 30)),
    missing=st.integers(0, 3),
)
async def test_pieces_make_the_messages_that_were_sent(
    messages: list[bytes], piece_sizes: list[int], missing: int
) -> None:
    """And what ends within a message is said to."""
    sender, pipe = FramedConnection(), _Pipe()
    sender.connection_made(pipe)
    for message in messages:
        sender.send(message)
    sender.close()
    stream = pipe.written[: len(pipe.written) - missing]

    receiver = FramedConnection()
    receiver.connection_made(_Pipe())
    received = []
    for size in [*piece_sizes, len(stream)]:
        receiver.data_received(stream[:size])
        stream = stream[size:]
    receiver.connection_lost(None)
    try:
        while True:
            received += await receiver.receive()
    except ConnectionLostError as error:
        is_torn = "in the middle of a message" in str(error)

    assert is_torn == (received != messages) == bool(missing and messages)
    assert received == messages[: len(received)]


async def test_who_reads_nothing_is_cut_off(monkeypatch: pytest.MonkeyPatch) -> None:
    """What waits for it doesn't fill the memory, and doesn't hold the connection open."""
    monkeypatch.setattr(framed_connection, "_UNSENT_BYTES_MAX", 2 * 1024 * 1024)

    loop = asyncio.get_running_loop()
    ours, theirs = socket.socketpair()
    with theirs:
        _, connection = await loop.create_unix_connection(FramedConnection, sock=ours)
        piece = bytes(1024 * 1024)
        async with asyncio.timeout(20):
            while not connection.transport.is_closing():
                connection.send(piece)
                await asyncio.sleep(0)
            with pytest.raises(ConnectionLostError):
                await connection.receive()


@pytest.mark.parametrize("new_loop", [asyncio.new_event_loop, uvloop.new_event_loop])
def test_who_was_given_up_before_it_had_connected_is_hung_up_on(
    new_loop: Callable[[], asyncio.AbstractEventLoop],
) -> None:
    """Nobody would ever read what it sends."""

    async def scenario() -> None:
        loop = asyncio.get_running_loop()
        own, other = socket.socketpair()
        with other:
            other.settimeout(0)
            connection = FramedConnection()
            connection.abort()
            await loop.connect_accepted_socket(lambda: connection, own)
            async with asyncio.timeout(2.0):
                assert await loop.sock_recv(other, 1) == b""

    with asyncio.Runner(loop_factory=new_loop) as runner:
        runner.run(scenario())
