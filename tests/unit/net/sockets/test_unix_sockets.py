"""The socket of the node process."""

import asyncio
from contextlib import ExitStack

import uvloop

from rucket.net.sockets import unix_sockets


def test_listening_outlasts_the_descriptor_that_named_the_socket(tmp_path, monkeypatch):
    """Another thread may open a file under its number at once. From Python 3.13 on, event loops
    look at a socket's name unless they are told not to.
    """
    bind = unix_sockets._bind
    (tmp_path / "file").touch()

    async def listen_and_connect():
        sockets = unix_sockets.UnixSockets()
        served = asyncio.Event()

        async def serve(_):
            served.set()

        server = await sockets.listen(str(tmp_path / "node.sock"), serve)
        connection = await sockets.connect(str(tmp_path / "node.sock"))
        await asyncio.wait_for(served.wait(), 30)
        connection.close()
        server.close()
        await server.wait_closed()

    with ExitStack() as files, asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:

        def bind_and_open(endpoint):
            listening = bind(endpoint)
            files.enter_context((tmp_path / "file").open())
            return listening

        monkeypatch.setattr(unix_sockets, "_bind", bind_and_open)
        runner.run(listen_and_connect())
