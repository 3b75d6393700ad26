"""Connections of a server that knows proxies, over real sockets, plain and with TLS."""

from __future__ import annotations

import asyncio
import socket
import ssl
from dataclasses import dataclass, replace
from ipaddress import ip_network
from typing import TYPE_CHECKING

import pytest

from rucket.net.http.proxied_client import ProxyHeaderResult, read_proxy_header
from rucket.ports.asgi import IS_OVER_CONNECTION_LIMIT
from tests.support.certificates import write_certificate
from tests.unit.net.http.proxied_peers import CLIENT, PATIENT, PROXIES, PROXY, STRANGER, peer_at
from tests.unit.net.http.proxy_headers import binary, block, line
from tests.unit.net.http.serving import HOST, LIMITS, reply, run_on_uvloop, serve

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable
    from pathlib import Path

    from rucket.net.http.limits import HttpLimits
    from rucket.ports.asgi import Receive, Scope, Send
    from tests.unit.net.http.serving import Served

_REQUEST = b"PUT / HTTP/1.1\r\n" + HOST + b"\r\n"


async def name_client(scope: Scope, receive: Receive, send: Send) -> None:
    """Answers with who the server thinks has asked."""
    del receive
    await reply(
        send, b"too many" if scope[IS_OVER_CONNECTION_LIMIT] else scope["client"][0].encode()
    )


@dataclass(frozen=True, slots=True)
class Port:
    """The TLS of both sides; None for plain HTTP."""

    server: ssl.SSLContext | None = None
    client: ssl.SSLContext | None = None

    def serve(
        self, scenario: Callable[[Served], Awaitable[None]], limits: HttpLimits = PATIENT
    ) -> None:
        serve(scenario, name_client, limits, self.server, PROXIES)


@pytest.fixture(params=["plain", "tls"])
def port(request: pytest.FixtureRequest, tmp_path: Path) -> Port:
    if request.param == "plain":
        return Port()
    write_certificate(tmp_path, "127.0.0.1")
    server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    server.load_cert_chain(tmp_path / "cert.pem", tmp_path / "key.pem")
    return Port(server, ssl.create_default_context(cafile=str(tmp_path / "cert.pem")))


def test_the_client_is_whom_a_proxy_names_or_else_who_connects(port: Port) -> None:
    """For all requests of the connection."""
    openings = [
        (PROXY, line(CLIENT, 1), CLIENT),
        (PROXY, binary("2001:db8::7", 1, b"\x04\x00\x01x"), "2001:db8::7"),
        (PROXY, block(0x20, 0), PROXY),
        (PROXY, b"PROXY UNKNOWN\r\n", PROXY),
        (PROXY, b"", PROXY),
        (STRANGER, b"", STRANGER),
    ]

    async def scenario(served: Served) -> None:
        for source, first, client in openings:
            async with peer_at(served, source, first, port.client) as peer:
                peer.send(2 * _REQUEST)
                assert [(await peer.answer())[2] for _ in range(2)] == 2 * [client.encode()]

    port.serve(scenario)


@pytest.mark.parametrize(
    ("source", "first", "words"),
    [
        (STRANGER, line(CLIENT, 1), "add this address to server.proxy_networks"),
        (STRANGER, binary(CLIENT, 1), f"A PROXY header is not accepted from {STRANGER}"),
        (PROXY, b"PROXY TCP4 nobody\r\n", "the PROXY header is malformed"),
    ],
)
def test_a_header_that_is_not_taken_is_a_bad_request_and_logged(
    port: Port, caplog: pytest.LogCaptureFixture, source: str, first: bytes, words: str
) -> None:
    """A client of TLS can't read the answer, so that the log has to tell."""

    async def scenario(served: Served) -> None:
        async with peer_at(served, source, first + _REQUEST) as peer:
            status, _, body = await peer.answer()
            assert (status, await peer.rest()) == (400, b"")
            assert words in body.decode()

    port.serve(scenario)
    assert words in caplog.text


@pytest.mark.parametrize("header", [line(PROXY, 1), binary(PROXY, 1)])
def test_no_client_names_itself_behind_a_proxy_or_where_none_is_known(header: bytes) -> None:
    """Only the first header of a connection is one."""

    async def refused(served: Served, first: bytes = b"") -> None:
        async with peer_at(served, PROXY, first + header + _REQUEST) as peer:
            assert (await peer.answer())[0] == 400

    Port().serve(lambda served: refused(served, binary(CLIENT, 1)))
    serve(refused, name_client, PATIENT)


def test_who_owes_a_part_of_a_header_is_counted(port: Port) -> None:
    """Or any number of them could wait."""

    async def scenario(served: Served) -> None:
        async with (
            peer_at(served, PROXY, b"PROXY TC"),
            peer_at(served, PROXY, line(CLIENT, 1), port.client) as second,
        ):
            second.send(_REQUEST)
            assert (await second.answer())[2] == b"too many"

    port.serve(scenario, replace(PATIENT, connection_count_max=1))


def test_a_header_that_takes_too_long_ends_its_connection(port: Port) -> None:
    """As a head does."""

    async def scenario(served: Served) -> None:
        async with peer_at(served, PROXY, binary(CLIENT, 1)[:-1]) as peer:
            # A reset, where the time was up before the server had read anything.
            (end,) = await asyncio.gather(peer.rest(), return_exceptions=True)
            assert end == b"" or isinstance(end, ConnectionResetError)

    port.serve(scenario, replace(LIMITS, head_timeout_s=0.1))


class _Trickling(socket.socket):
    """Has one byte at a time, as if each came by itself."""

    def recv(self, size: int, flags: int = 0, /) -> bytes:
        return super().recv(min(size, 1), flags)


@pytest.mark.parametrize(
    ("sent", "opening", "left"),
    [
        (line(CLIENT, 1) + b"\x16", ProxyHeaderResult((CLIENT, 1)), b"\x16"),
        (binary(CLIENT, 1, b"more") + b"\x16", ProxyHeaderResult((CLIENT, 1)), b"\x16"),
        (b"PROP", ProxyHeaderResult(consumed=b"PRO", is_from_proxy=True), b"P"),
        (b"PRO", ProxyHeaderResult(consumed=b"PRO", is_from_proxy=True), b""),
    ],
)
def test_no_byte_is_lost_of_what_comes_bit_by_bit(
    sent: bytes, opening: ProxyHeaderResult, left: bytes
) -> None:
    """Each is the header's, handed on, or still in the socket."""

    async def read(accepted: socket.socket) -> None:
        assert await read_proxy_header(accepted, [ip_network("127.0.0.1")]) == opening

    with socket.create_server(("127.0.0.1", 0)) as listening:
        with socket.create_connection(listening.getsockname()) as sender:
            sender.sendall(sent)
        with _Trickling(fileno=listening.accept()[0].detach()) as accepted:
            run_on_uvloop(read(accepted))
            assert accepted.recv(1) == left


def test_a_request_whose_first_byte_might_begin_a_header_is_served() -> None:
    """The P of PUT is read, and given back."""

    async def scenario(served: Served) -> None:
        async with peer_at(served, PROXY, _REQUEST[:1]) as slow:
            # Whoever came later has been answered, so that the byte has been looked at.
            async with peer_at(served, PROXY, _REQUEST) as other:
                await other.answer()
            slow.send(_REQUEST[1:])
            assert (await slow.answer())[2] == PROXY.encode()

    Port().serve(scenario)
