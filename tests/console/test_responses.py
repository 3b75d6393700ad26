"""Responses of unknown length, and responses with uploaded content."""

import asyncio

import pytest

from rucket.console.downloads import untrusted_response
from rucket.console.responses import ResponseSender
from rucket.daemon.wiring.listeners import malformed_request_response
from rucket.net.http.limits import HttpLimits
from rucket.net.http.server import HttpServer
from rucket.runtime.system import SystemClock
from rucket.service.data.upload_memory import UploadMemory


async def _pieces(*, fails=False):
    for piece in (b"first", b"", b"second"):
        yield piece
    if fails:
        raise RuntimeError("the disk has failed")


def _exchange(request_line, **options):
    async def application(scope, receive, send):
        response = untrusted_response(_pieces(**options), filename="a.zip")
        await response(scope, receive, ResponseSender(scope, send))

    async def main():
        limits = HttpLimits(10, 8192, 60, 60)
        server = HttpServer(
            application, malformed_request_response, limits, SystemClock(), UploadMemory()
        )
        reader, writer = await asyncio.open_connection(*await server.listen("127.0.0.1", 0))
        writer.write(request_line + b"\r\nhost: a\r\nconnection: close\r\n\r\n")
        received = b""
        try:
            while piece := await reader.read(4096):
                received += piece
        except ConnectionResetError:
            pass
        writer.close()
        await server.stop(60)
        return received.partition(b"\r\n\r\n")[2]

    return asyncio.run(main())


def test_a_body_of_unknown_length_is_framed_for_the_clients_protocol():
    assert _exchange(b"GET / HTTP/1.1") == b"5\r\nfirst\r\n6\r\nsecond\r\n0\r\n\r\n"
    assert _exchange(b"GET / HTTP/1.0") == b"firstsecond"
    assert _exchange(b"HEAD / HTTP/1.1") == b""


def test_a_failed_download_does_not_look_complete():
    assert not _exchange(b"GET / HTTP/1.1", fails=True).endswith(b"0\r\n\r\n")


@pytest.mark.parametrize(
    ("stored", "shown"),
    [
        ("text/html", "text/plain; charset=utf-8"),
        ("application/xhtml+xml", "text/plain; charset=utf-8"),
        ("text/javascript", "text/plain; charset=utf-8"),
        ("video/x+xml", "text/plain; charset=utf-8"),
        ("image/png, text/html", "text/plain; charset=utf-8"),
        ("IMAGE/SVG+XML; charset=utf-8", "image/svg+xml"),
        ("video/mp4", "video/mp4"),
    ],
)
def test_uploaded_content_is_sandboxed_and_never_a_page_or_a_script(stored, shown):
    inline = untrusted_response(_pieces(), filename='"\r\n', content_type=stored, inline=True)
    saved = untrusted_response(_pieces(), filename="é", content_type=stored)

    assert inline.headers["content-type"] == shown
    assert inline.headers["content-security-policy"].startswith("sandbox; default-src 'none'")
    assert inline.headers["content-disposition"] == "inline; filename*=UTF-8''%22%0D%0A"
    assert saved.headers["content-type"] == "application/octet-stream"
    assert saved.headers["content-disposition"] == "attachment; filename*=UTF-8''%C3%A9"
