"""Another simulated server as the target of bucket replication."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.ports.http_peer import PeerLostError, PeerResponse
from tests.simulation.http_exchange import HttpRequest, exchange
from tests.simulation.s3_client import HOST

if TYPE_CHECKING:
    from rucket.ports.disk import Buffer
    from rucket.ports.http_peer import PeerRequest
    from tests.simulation.world import World


class RemoteStore:
    """The `HttpPeer` port.

    Blocking work is a single step, so the target needs its own scheduler. That scheduler runs only
    while a request is waiting for its response.
    """

    host = HOST

    def __init__(self, world: World) -> None:
        self._world = world

    def begin(self, request: PeerRequest) -> _Call:
        """See `HttpPeer.begin`."""
        return _Call(self._world, request)


class _Call:
    def __init__(self, world: World, request: PeerRequest) -> None:
        self._world = world
        self._request = request
        self._body = b""

    def send(self, chunk: Buffer) -> None:
        self._body += bytes(chunk)

    def finish(self) -> PeerResponse:
        world, request = self._world, self._request
        if (gateway := world.pick_gateway()) is None:
            raise PeerLostError("the target is not running")
        path, _, query = request.target.encode().partition(b"?")
        headers = {name.lower(): value for name, value in request.headers.items()}
        headers |= {"host": HOST, "content-length": str(request.size_bytes)}
        sent = HttpRequest(request.method, path, query, headers, self._body)
        response = world.scheduler.run(world.clients, exchange(gateway, sent))
        return PeerResponse(response.status, response.headers, response.body)

    def close(self) -> None:
        self._body = b""
