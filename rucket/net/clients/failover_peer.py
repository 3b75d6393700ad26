"""Implements the `HttpPeer` port for a cluster that has no load balancer."""

from __future__ import annotations

from dataclasses import dataclass
from functools import partial
from http import HTTPStatus
from typing import TYPE_CHECKING

from rucket.ports.http_peer import PeerLostError

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket.ports.disk import Buffer
    from rucket.ports.http_peer import HttpPeer, PeerCall, PeerRequest, PeerResponse


class FailoverPeer:
    """Uses one node until a request fails, and then the next node. The caller retries."""

    def __init__(self, nodes: Sequence[HttpPeer]) -> None:
        self._nodes = {node.host: node for node in nodes}
        self.host = nodes[0].host

    def begin(self, request: PeerRequest) -> PeerCall:
        """Sends the request to the host for which it was signed. See `HttpPeer.begin`."""
        host = request.headers["host"]
        try:
            return _Call(self._nodes[host].begin(request), partial(self._leave, host))
        except PeerLostError:
            self._leave(host)
            raise

    def _leave(self, host: str) -> None:
        # Concurrent requests fail together, and must not skip the healthy nodes.
        if host == self.host:
            hosts = list(self._nodes)
            self.host = hosts[(hosts.index(host) + 1) % len(hosts)]


@dataclass(frozen=True, slots=True)
class _Call:
    call: PeerCall
    on_failure: Callable[[], None]

    def send(self, chunk: Buffer) -> None:
        self.call.send(chunk)

    def finish(self) -> PeerResponse:
        try:
            response = self.call.finish()
        except PeerLostError:
            self.on_failure()
            raise
        if response.status >= HTTPStatus.INTERNAL_SERVER_ERROR:
            self.on_failure()
        return response

    def close(self) -> None:
        self.call.close()
