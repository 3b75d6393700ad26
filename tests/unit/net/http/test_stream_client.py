"""The streaming client accepts only complete responses."""

from contextlib import closing, suppress

import pytest

from rucket.net.clients.http_client import HttpClient
from rucket.net.http.stream_client import StreamClient
from rucket.ports.http_peer import PeerLostError, PeerRequest
from rucket.runtime.asyncio_tasks import AsyncioTasks
from tests.support.stub_server import StubHandler, StubServer

_OK = b"HTTP/1.1 200 OK\r\n"
_CHUNKED = _OK + b"transfer-encoding: chunked\r\n\r\n2\r\nab\r\n"


async def _fetch(sent, method="GET", timeout_s=60):
    class Handler(StubHandler):
        def do_GET(self):
            self.close_connection = True
            with suppress(OSError):
                self.rfile.read() if sent is None else self.wfile.write(sent)

        def do_HEAD(self):
            self.do_GET()

    with (
        StubServer(Handler) as server,
        closing(AsyncioTasks(1)) as tasks,
        closing(StreamClient(HttpClient(server.url, timeout_s), tasks)) as client,
        closing(await client.send(PeerRequest(method, "/", {}), b"")) as response,
    ):
        body = b""
        while chunk := await response.read():
            body += chunk
        return body


async def test_every_kind_of_framing_is_read():
    assert await _fetch(_CHUNKED + b"0\r\n\r\n") == b"ab"
    assert await _fetch(b"HTTP/1.1 100 Continue\r\n\r\n" + _OK + b"\r\nab") == b"ab"
    assert await _fetch(_OK + b"content-length: 5\r\n\r\n", "HEAD") == b""
    assert await _fetch(_OK + b"content-length: 4000000\r\n\r\n" + bytes(4 * 10**6)) == bytes(
        4 * 10**6
    )


@pytest.mark.parametrize(
    "sent", [b"", b"SSH-2.0\r\n", _OK, _CHUNKED, _OK + b"content-length: 5\r\n\r\nab"]
)
async def test_an_incomplete_response_is_an_error(sent):
    with pytest.raises(PeerLostError):
        await _fetch(sent)


async def test_an_unresponsive_server_times_out():
    with pytest.raises(PeerLostError, match=r"no progress|timed out"):
        await _fetch(None, timeout_s=0.05)
