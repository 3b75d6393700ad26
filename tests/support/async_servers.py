"""Stops an asyncio server without leaking the connections that it is just accepting."""

import asyncio

_STEPS_FROM_ACCEPT_TO_HANDLER = 4


async def close_server(server):
    """A connection that is accepted but has no transport yet would never be closed."""
    for listening in server.sockets:
        asyncio.get_running_loop().remove_reader(listening.fileno())
    for _ in range(_STEPS_FROM_ACCEPT_TO_HANDLER):
        await asyncio.sleep(0)
    server.close()
