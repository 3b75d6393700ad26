"""The model's HTTP connections, against a server that sends prepared bytes."""

import queue
import random
import socket
import ssl
import threading
from contextlib import ExitStack, closing, suppress
from dataclasses import replace
from types import SimpleNamespace

import pytest

from rucket_platform.clients.connection import Connection
from rucket_platform.clients.transport import NoResponse, Transport
from tests.support.certificates import write_certificate

OK = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"


@pytest.fixture
def serve():
    """Starts a server. Each argument lists the responses of a connection, which is then closed."""

    def serve(*conversations, context=None, timeout_s=60, adapt=lambda connection: connection):
        listener = cleanup.enter_context(socket.create_server(("127.0.0.1", 0)))
        listener.settimeout(60)
        url = f"{'https' if context else 'http'}://127.0.0.1:{listener.getsockname()[1]}"
        heads, closed = [], queue.Queue()

        def converse(responses):
            peer = listener.accept()[0]
            peer = context.wrap_socket(peer, server_side=True) if context else peer
            with peer, peer.makefile("rb") as lines:
                for response in responses:
                    head = b""
                    while (line := lines.readline()).strip():
                        head += line
                    heads.append(head)
                    peer.sendall(response)

        def run():
            for responses in conversations:
                with suppress(OSError):
                    converse(responses)
                closed.put(None)

        thread = threading.Thread(target=run, daemon=True)
        thread.start()
        cleanup.callback(thread.join)
        connection = adapt(Connection(url, "", "", ""))
        transport = cleanup.enter_context(closing(Transport(connection, timeout_s)))

        def send(method="GET", body=None, headers=None):
            url = f"{connection.endpoint}/b/a/..//k?x"
            return transport.send(
                SimpleNamespace(method=method, url=url, headers=headers or {}, body=body)
            )

        return SimpleNamespace(send=send, heads=heads, closed=closed)

    with ExitStack() as cleanup:
        yield serve


def test_a_connection_is_reused_until_the_server_closes_it(serve):
    server = serve([OK, OK], [OK])

    assert [server.send().body, server.send().body] == [b"ok", b"ok"]
    server.closed.get(timeout=60)
    assert server.send().body == b"ok"
    assert server.heads[0].startswith(b"GET /b/a/..//k?x HTTP/1.1\r\n")


def test_a_connection_that_has_been_idle_for_long_is_not_reused(serve, monkeypatch):
    monkeypatch.setattr("rucket_platform.clients.transport.IDLE_S_MAX", 0)
    server = serve([OK, b""], [OK])

    assert [server.send().body, server.send().body] == [b"ok", b"ok"]


@pytest.mark.parametrize("missing_bytes", [0, 1, 200_000])
def test_a_large_body_must_arrive_completely(serve, missing_bytes):
    head = b"HTTP/1.1 200 OK\r\nContent-Length: 400000\r\n\r\n"
    server = serve([head + bytes(400_000 - missing_bytes)])

    if missing_bytes:
        with pytest.raises(NoResponse, match="the body ended"):
            server.send()
    else:
        assert server.send().body == bytes(400_000)


def test_repeated_headers_are_joined_and_an_encoded_body_stays_encoded(serve):
    head = b"HTTP/1.1 200 OK\r\nContent-Encoding: gzip\r\ncontent-encoding: br\r\n"
    server = serve([head + b"Transfer-Encoding: chunked\r\n\r\n2\r\nok\r\n0\r\n\r\n"])

    _, headers, body = server.send()

    assert (headers["content-encoding"], body) == ("gzip, br", b"ok")


@pytest.mark.parametrize(
    ("response", "problem"),
    [(OK[:-1], "ended after 1 bytes"), (b"", "failed"), (b"nonsense\r\n", "failed")],
)
def test_an_incomplete_response_is_reported_without_a_retry(serve, response, problem):
    with pytest.raises(NoResponse, match=problem):
        serve([response]).send()


def test_every_response_is_read_as_http_client_reads_it(serve, monkeypatch):
    choose = random.Random(1).choice
    starts = [b"HTTP/1.1 200 OK", b"HTTP/1.1 404 ", b"HTTP/1.1 204 No", b"HTTP/1.0 200 OK"]
    lengths = [b"Content-Length: 2", b"content-length:2 ", b"Content-Length: 3", b"A: -2"]
    fields = [
        *(
            b"X-A:",
            b"X-A: \t b ",
            b"x-a: c:d",
            b"X-B: \xe4",
            b" folded",
            b"X C: d",
            b"X-D: e\nF: g",
        ),
        *(b"Connection: close", b"Connection: Keep-Alive", b"Transfer-Encoding: chunked", *lengths),
    ]
    responses = [
        b"\r\n".join([choose(starts), choose(fields), choose(lengths), choose(fields), b"", b"ok"])
        for _ in range(300)
    ]

    def read_all():
        server = serve(*([response] for response in responses))
        for number in range(len(responses)):
            try:
                yield server.send("GET" if number % 5 else "HEAD")
            except NoResponse as error:
                yield str(error)
            server.closed.get(timeout=60)

    replies = list(read_all())
    monkeypatch.setattr("rucket_platform.clients.transport._read_plain_reply", lambda *_: None)

    assert replies == list(read_all())


def test_a_line_break_in_a_header_cannot_add_another_header(serve):
    server = serve([b""])

    with pytest.raises(NoResponse, match="could not be sent"):
        server.send(headers={"x-a": "b\r\nx-c: d"})


def test_a_server_that_does_not_respond_causes_a_timeout(serve):
    with pytest.raises(NoResponse, match=r"^timeout$"):
        serve(timeout_s=0.2).send()


def test_an_error_that_arrives_before_the_end_of_the_upload_is_returned(serve):
    server = serve([b"HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\n\r\n"])

    assert server.send("PUT", bytes(20 << 20)).status == 403


def test_a_proxy_receives_the_whole_address_and_its_credentials(serve):
    def through_proxy(connection):
        proxy = connection.endpoint.replace("//", "//user:word@")
        return replace(connection, endpoint="http://store.invalid", proxy=proxy)

    server = serve([OK], adapt=through_proxy)

    assert server.send().status == 200
    assert server.heads[0].startswith(b"GET http://store.invalid/b/a/..//k?x ")
    assert b"Proxy-Authorization: Basic dXNlcjp3b3Jk" in server.heads[0]


@pytest.mark.parametrize(
    ("address", "is_trusted"), [("127.0.0.1", True), ("127.0.0.1", False), ("127.0.0.2", True)]
)
def test_tls_needs_a_trusted_certificate_for_the_host(serve, tmp_path, address, is_trusted):
    write_certificate(tmp_path, address)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "cert.pem", tmp_path / "key.pem")
    authority = (tmp_path / "cert.pem").read_text() if is_trusted else None
    server = serve([OK, OK], context=context, adapt=lambda one: replace(one, authority=authority))

    if is_trusted and address == "127.0.0.1":
        assert [server.send().body, server.send().body] == [b"ok", b"ok"]
    else:
        with pytest.raises(NoResponse, match="CERTIFICATE_VERIFY_FAILED"):
            server.send()
