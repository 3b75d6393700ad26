"""A client moves on to another node of a cluster after a failed request."""

from contextlib import suppress
from dataclasses import dataclass

import pytest

from rucket.net.clients.failover_peer import FailoverPeer
from rucket.ports.http_peer import PeerLostError, PeerRequest, PeerResponse


@dataclass
class Node:
    host: str
    outcome: int | str = 200

    def begin(self, request):
        assert request.headers["host"] == self.host
        if self.outcome == "refused":
            raise PeerLostError
        return self

    def finish(self):
        if self.outcome == "lost":
            raise PeerLostError
        return PeerResponse(self.outcome, {}, b"")


def send(peer, host):
    with suppress(PeerLostError):
        peer.begin(PeerRequest("GET", "/", {"host": host})).finish()


@pytest.mark.parametrize(
    ("outcome", "host"), [("refused", "b"), ("lost", "b"), (503, "b"), (403, "a"), (200, "a")]
)
def test_requests_that_fail_together_move_on_by_one_node(outcome, host):
    peer = FailoverPeer([Node("a", outcome), Node("b"), Node("c")])

    send(peer, "a")
    send(peer, "a")

    assert peer.host == host


def test_the_first_node_is_tried_again_after_the_last():
    peer = FailoverPeer([Node("a", 503), Node("b", 503)])

    send(peer, "a")
    send(peer, "b")

    assert peer.host == "a"
