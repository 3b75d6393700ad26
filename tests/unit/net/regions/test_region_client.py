"""How fast another region is sent to, and what is said when it isn't there."""

from __future__ import annotations

import socket
import ssl
from contextlib import contextmanager

import pytest

from rucket.model.errors import RegionRejectedError, RegionUnreachableError
from rucket.net.clients import http_client
from rucket.net.clients.http_client import HttpClient
from rucket.net.clients.outbound_proxy import DIRECT
from rucket.net.cluster.member_identity import (
    CERTIFICATE_LIFETIME_DAYS,
    MemberIdentity,
    server_name,
)
from rucket.net.regions.region_client import CONNECT_TIMEOUT_S, RegionClient
from rucket.ports.regions import ForwardedRequest
from rucket.runtime.system import SystemClock
from tests.support.server import free_ports
from tests.support.stub_server import StubHandler, StubServer

SECRET = "a secret of the whole deployment"


def _client(ports, name, tls):
    urls = [f"https://127.0.0.1:{port}" for port in ports]
    nodes = [HttpClient(url, CONNECT_TIMEOUT_S, tls, name, SystemClock()) for url in urls]
    return RegionClient("us", nodes, lambda _: 0.0)


def test_a_region_that_isn_t_there_is_named_with_every_address():
    """So that an operator knows where to look."""
    ports = free_ports(2)
    client = _client(ports, "us", ssl.create_default_context())
    with pytest.raises(RegionUnreachableError) as error:
        client.handshake("eu")
    client.close()
    assert all(str(port) in str(error.value) for port in ports)
    with pytest.raises(RegionUnreachableError):
        client.handshake("eu")


class _LongAgo(SystemClock):
    def wall_ms(self):
        return super().wall_ms() - (CERTIFICATE_LIFETIME_DAYS + 1) * 24 * 60 * 60 * 1000


class _FullRegion(StubHandler):
    def do_GET(self):
        self.send_response(507)
        self.send_header("content-length", "18")
        self.end_headers()
        self.wfile.write(b"free some on /data")

    def do_PUT(self):
        """Answers with what it was sent: a header of every name, and the body in two pieces."""
        body = self.read_body()
        self.send_response(200)
        for name, value in self.headers.items():
            if name.startswith("x-amz-meta-"):
                self.send_header(name, value)
        self.send_header("content-length", str(2 * len(body)))
        self.end_headers()
        self.wfile.write(body)
        if self.path == "/whole":
            self.wfile.write(body)


class _LastingRegion(_FullRegion):
    protocol_version = "HTTP/1.1"

    def do_HEAD(self):
        self.send_response(200)
        self.send_header("content-length", "5")
        self.end_headers()


@contextmanager
def _region(identity, handler=_FullRegion):
    """A region that shows this identity, and has no room; yields the way of another one to it."""
    with StubServer(handler, tls=identity.server) as server:
        own = MemberIdentity("eu", SECRET, SystemClock(), "regions")
        client = _client([server.server_port], server_name("us"), own.client)
        try:
            yield client
        finally:
            client.close()


@pytest.mark.parametrize(
    ("name", "secret", "clock"),
    [
        ("us", SECRET[::-1], SystemClock()),
        ("asia", SECRET, SystemClock()),
        ("us", SECRET, _LongAgo()),
    ],
    ids=["forged", "of another region", "expired"],
)
def test_a_certificate_that_does_not_vouch_for_the_region_is_refused(name, secret, clock):
    """Before anything is told; no waiting would mend it."""
    identity = MemberIdentity(name, secret, clock, "regions")
    with (
        _region(identity) as client,
        pytest.raises(RegionRejectedError, match="does not belong to region us"),
    ):
        client.handshake("eu")


def test_a_full_region_is_told_from_one_that_is_gone():
    """With what it says itself."""
    identity = MemberIdentity("us", SECRET, SystemClock(), "regions")
    with _region(identity) as client, pytest.raises(RegionRejectedError) as error:
        client.handshake("eu")
    assert (
        str(error.value)
        == "region us refused the request: the region is out of space: free some on /data"
    )


def test_a_name_is_resolved_for_each_connection_and_every_address_is_tried(monkeypatch):
    addresses, look_up = [], socket.getaddrinfo

    def resolve(host, port, *arguments, **options):
        if host == "us.test" and not addresses:
            raise socket.gaierror("the name is unknown")
        hosts = addresses if host == "us.test" else [host]
        return [found for each in hosts for found in look_up(each, port, *arguments, **options)]

    monkeypatch.setattr(socket, "getaddrinfo", resolve)
    eu, us = (MemberIdentity(name, SECRET, SystemClock(), "regions") for name in ("eu", "us"))
    with (
        StubServer(_FullRegion, tls=us.server) as server,
        socket.create_server(("127.0.0.2", server.server_port)),  # It never sends a handshake.
    ):
        url = f"https://us.test:{server.server_port}"
        node = HttpClient(url, 1.0, eu.client, server_name("us"), proxies=DIRECT)
        client = RegionClient("us", [node], lambda _: 0.0)
        with pytest.raises(RegionUnreachableError, match=r"us\.test.*the name is unknown"):
            client.handshake("eu")
        addresses += ["127.0.0.3", "127.0.0.2", "127.0.0.1"]
        with pytest.raises(RegionRejectedError, match="out of space"):
            client.handshake("eu")
        client.close()


def _forwarded(client, path, metadata):
    request = ForwardedRequest("PUT", path, b"", metadata, b"data", "10.0.0.1:5", "https")
    return client.forward(request)


def test_an_answer_to_a_client_arrives_as_it_was_given():
    """With all metadata that an object may have, in any letters."""
    metadata = {f"x-amz-meta-{number}": "\xc3\xa9" for number in range(300)}
    with _region(MemberIdentity("us", SECRET, SystemClock(), "regions")) as client:
        answer = _forwarded(client, b"/whole", metadata)
        assert answer.status == 200
        assert metadata.items() <= dict(answer.headers).items()
        assert answer.read() + answer.read() == b"datadata"
        answer.close()


def test_an_answer_without_a_body_leaves_its_connection_to_the_next_request():
    """Its pieces are never asked for, so nothing else would give it back."""
    head = ForwardedRequest("HEAD", b"/bucket/key", b"", {}, b"", "203.0.113.7", "https")
    with _region(MemberIdentity("us", SECRET, SystemClock(), "regions"), _LastingRegion) as client:
        answers = [client.forward(head) for _ in range(2)]
        assert len(client._nodes[0]._idle) == 1

    assert [(answer.status, answer.read()) for answer in answers] == [(200, b"")] * 2


def test_an_answer_that_breaks_off_is_not_taken_for_a_whole_one():
    """The client has to hear of it."""
    with _region(MemberIdentity("us", SECRET, SystemClock(), "regions")) as client:
        answer = _forwarded(client, b"/broken", {})
        assert answer.read() == b"data"
        with pytest.raises(RegionUnreachableError, match="other region's response"):
            answer.read()
        answer.close()


def test_no_region_is_looked_for_where_clouds_tell_secrets(monkeypatch):
    """Wherever a name leads: here, this very server counts as such a place."""
    monkeypatch.setattr(http_client, "is_metadata_address", lambda host: host == "127.0.0.1")
    identity = MemberIdentity("us", SECRET, SystemClock(), "regions")
    with (
        _region(identity) as client,
        pytest.raises(RegionUnreachableError, match="metadata service"),
    ):
        client.handshake("eu")
