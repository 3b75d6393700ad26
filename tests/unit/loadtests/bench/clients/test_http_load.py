"""The generator of presigned requests, against a small HTTP server of the standard library."""

from itertools import repeat

import pytest

from loadtests.bench.clients.endpoints import Endpoint
from loadtests.bench.clients.http_load import LoadError, Request, run_scripts
from rucket_platform.substrates.ports import find_free
from tests.support.stub_server import StubHandler, StubServer

BODY = bytes(range(256)) * 4096


class Handler(StubHandler):
    """A GET returns BODY, and a PUT returns the size of its body."""

    protocol_version = "HTTP/1.1"

    def do_GET(self):
        if self.path == "/missing":
            self.send_error(404, "not there")
        elif self.path == "/closed":
            self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nhalf")
            self.close_connection = True
        elif self.path == "/chunked":
            self.wfile.write(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n")
            for start in range(0, len(BODY), 100_000):
                piece = BODY[start : start + 100_000]
                self.wfile.write(b"%x\r\n%s\r\n" % (len(piece), piece))
            self.wfile.write(b"0\r\n\r\n")
        else:
            self.respond_with(BODY)

    def do_PUT(self):
        self.respond_with(b"%d" % len(self.read_body()))

    def respond_with(self, body):
        self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%b" % (len(body), body))


@pytest.fixture
def endpoint():
    with StubServer(Handler) as server:
        yield Endpoint("stub", "127.0.0.1", server.server_port, "key", "secret")


def request(method, path, body=b"", **options):
    head = f"{method} {path} HTTP/1.1\r\nhost: x\r\ncontent-length: {len(body)}\r\n\r\n".encode()
    return Request(method, head, body, **options)


def test_one_connection_transfers_whole_bodies_with_a_length_and_in_chunks(endpoint):
    requests = [
        request("GET", "/", expected_body=BODY),
        request("GET", "/chunked", expected_body=BODY),
        request("PUT", "/", BODY, expected_body=b"%d" % len(BODY)),
    ]

    assert len(run_scripts(endpoint, [requests], seconds=600).latencies_s) == 3


def test_each_connection_finishes_its_request_at_the_deadline(endpoint):
    scripts = [repeat(request("PUT", "/")) for _ in range(3)]

    assert len(run_scripts(endpoint, scripts, seconds=0).latencies_s) == 3


@pytest.mark.parametrize(
    ("wrong", "message"),
    [
        (request("GET", "/missing"), "status 404: .*not there"),
        (request("GET", "/", expected_body=BODY[::-1]), "bytes differ from the upload"),
        (request("GET", "/closed"), "closed before the response had ended"),
    ],
    ids=["status", "content", "cut"],
)
def test_an_unexpected_response_ends_the_run(endpoint, wrong, message):
    with pytest.raises(LoadError, match=f"(?s)stub at .*: GET: .*{message}"):
        run_scripts(endpoint, [[wrong]], seconds=1)


def test_a_refused_connection_names_the_store_and_its_address():
    (port,) = find_free("127.0.0.1", 1)

    with pytest.raises(LoadError, match=rf"nobody at 127\.0\.0\.1:{port}: .*refused"):
        run_scripts(Endpoint("nobody", "127.0.0.1", port, "key", "secret"), [[]], seconds=1)
