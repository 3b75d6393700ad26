"""Asking a real HTTP server."""

from __future__ import annotations

import threading
from typing import TYPE_CHECKING

import pytest

from rucket.net.clients import http_client
from rucket.net.clients.http_client import HttpClient
from rucket.net.clients.http_peer import PooledPeer
from rucket.ports.http_peer import PeerLostError, PeerRequest, UnencodableRequestError
from tests.support.stub_server import StubHandler, StubServer
from tests.unit.fakes import FakeClock

if TYPE_CHECKING:
    from collections.abc import Iterator


class _Server(StubServer):
    """Answers a PUT with its body, but to ``/refused`` before it has read that."""

    def __init__(self) -> None:
        super().__init__(_Handler)
        self.connections: set[object] = set()


class _Handler(StubHandler):
    protocol_version = "HTTP/1.1"

    def do_PUT(self) -> None:
        assert isinstance(self.server, _Server)
        self.server.connections.add(self.client_address)
        is_refused = self.path == "/refused"
        body = b"" if is_refused else self.read_body()
        self.respond(403 if is_refused else 200, body, {"X-Path": self.path})
        self.close_connection = is_refused


@pytest.fixture
def server() -> Iterator[_Server]:
    """One for each test."""
    with _Server() as running:
        yield running


@pytest.fixture
def clock() -> FakeClock:
    """One that stands still."""
    return FakeClock()


@pytest.fixture
def peer(server: _Server, clock: FakeClock) -> Iterator[PooledPeer]:
    """That server, as it is asked."""
    found = PooledPeer(HttpClient(server.url, 10, clock=clock))
    yield found
    found.close()


def _put(path: str, size_bytes: int) -> PeerRequest:
    return PeerRequest("PUT", path, {"host": "any"}, size_bytes)


def test_a_body_is_sent_in_pieces_and_the_connection_is_used_again(
    server: _Server, peer: PooledPeer, clock: FakeClock
) -> None:
    """Unless nobody has used it for a while."""
    for _ in range(3):
        call = peer.begin(_put("/a%20b?c=d", 4))
        call.send(b"ab")
        call.send(memoryview(b"cd"))
        answer = call.finish()
        assert (answer.status, answer.body) == (200, b"abcd")
        assert answer.headers["x-path"] == "/a%20b?c=d"
    assert len(server.connections) == 1

    clock.now_ms += 60_000
    peer.begin(_put("/", 0)).finish()
    assert len(server.connections) == 2


def test_an_answer_that_comes_before_the_body_is_heard(peer: PooledPeer) -> None:
    """And the rest isn't sent."""
    call = peer.begin(_put("/refused", 1 << 30))

    assert call.finish().status == 403
    assert peer.begin(_put("/", 0)).finish().status == 200


def test_a_call_that_is_over_breaks_no_other_one_off(server: _Server, peer: PooledPeer) -> None:
    """Which has its connection by then."""
    over = peer.begin(_put("/", 0))
    over.finish()
    call = peer.begin(_put("/", 2))
    over.close()

    call.send(b"ab")
    assert call.finish().body == b"ab"
    assert len(server.connections) == 1


def test_a_connection_is_closed_by_the_thread_that_uses_it(server: _Server) -> None:
    """Whichever breaks it off: another connection would have its descriptor at once."""
    loan = HttpClient(server.url, 10).borrow()
    with loan.use() as connection:
        ending = threading.Thread(target=loan.release)
        ending.start()
        ending.join()
        assert connection.sock.fileno() >= 0
        assert connection.sock.recv(1) == b""

    assert connection.sock is None
    with pytest.raises(ConnectionAbortedError), loan.use():
        pass


def test_who_is_gone_is_lost(server: _Server, peer: PooledPeer) -> None:
    """Whether they were there before or not."""
    server.stop()

    with pytest.raises(PeerLostError):
        peer.begin(_put("/", 0)).finish()


def test_nothing_is_asked_where_clouds_tell_secrets(
    server: _Server, peer: PooledPeer, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Wherever a name leads: here, this very server counts as such a place."""
    monkeypatch.setattr(http_client, "is_metadata_address", lambda host: host == "127.0.0.1")

    with pytest.raises(PeerLostError, match="metadata service"):
        peer.begin(_put("/", 0))
    assert not server.connections


@pytest.mark.parametrize("value", ["a\r\nb: c", "\u20ac"])
def test_a_header_that_can_t_be_sent_is_none(server: _Server, peer: PooledPeer, value: str) -> None:
    """It would become another one, or nothing that others can read."""
    with pytest.raises(UnencodableRequestError):
        peer.begin(PeerRequest("PUT", "/", {"host": "any", "x-amz-meta-a": value}))
    assert not server.connections


def test_a_name_that_dns_can_t_have_is_nobody_s() -> None:
    """It isn't even looked up."""
    peer = PooledPeer(HttpClient(f"http://{'a' * 64}.invalid", 10))

    with pytest.raises(PeerLostError):
        peer.begin(_put("/", 0))


@pytest.mark.parametrize(
    ("url", "host", "port", "header"),
    [
        ("http://[::1]/hook", "::1", 80, "[::1]"),
        ("https://[2001:db8::7]/hook", "2001:db8::7", 443, "[2001:db8::7]"),
        ("http://[::1]:8080/", "::1", 8080, "[::1]:8080"),
        ("http://example.com", "example.com", 80, "example.com"),
        ("https://example.com:80", "example.com", 80, "example.com:80"),
    ],
)
def test_a_url_may_have_any_host(url: str, host: str, port: int, header: str) -> None:
    """The last group of an IPv6 address is no port."""
    client = HttpClient(url, 1)

    assert (client.host, client.port, client.host_header) == (host, port, header)
