"""Refusing a flood's uploads before they are parsed."""

import asyncio
import random
import re
from types import SimpleNamespace

import pytest

from rucket.model.errors import SlowDown
from rucket.net.http.limits import HttpLimits
from rucket.net.http.server import HttpServer
from rucket.wire.app import make_app
from rucket.wire.early_refusals import UploadRefusals
from rucket.wire.s3.protocol.error_document import render
from tests.unit.wire.app_setting import Setting

UPLOAD = (
    b"PUT /bucket/key HTTP/1.1\r\nHost: x\r\nAuthorization: AWS4-HMAC-SHA256 Credential=FLOOD/1\r\n"
    b"Expect: 100-continue\r\nContent-Length: 5\r\n\r\n"
)


def refusals_of(setting):
    admission = SimpleNamespace(
        is_shedding=True, is_refusing=lambda key, _: key == "AWS4-HMAC-SHA256 Credential=FLOOD"
    )
    return UploadRefusals(setting.node.gateway, admission, setting.records)


@pytest.mark.parametrize(
    ("old", "new"),
    [
        (b"FLOOD", b"OTHER"),
        (b"Expect", b"Accept"),
        (b"/bucket", b"/_admin"),
        (b"/bucket", b"/minio"),
        (b"Host", b"Origin"),
        (b"\r\n\r\n", b"\r\n"),
        (b"\r\n\r\n", b"\r\n\r\nbody"),
    ],
)
async def test_other_requests_are_left_to_the_application(old, new):
    assert refusals_of(Setting()).response_to(UPLOAD.replace(old, new), "") is None


async def test_a_refusal_is_the_usual_error_document_whatever_the_key_contains():
    refusals, path = refusals_of(Setting()), "/bucket/{request_id}<&{0"

    responses = [
        refusals.response_to(UPLOAD.replace(b"/bucket/key", path.encode()), "") for _ in range(100)
    ]

    bodies = {response.partition(b"\r\n\r\n")[2] for response in responses}
    assert len(bodies) == len(responses)
    for body in bodies:
        ids = re.search("<RequestId>(.{16})</RequestId><HostId>(.*)</HostId>", body.decode())
        assert body == render(SlowDown(), path, *ids.groups())


async def test_mutated_requests_are_refused_or_left_alone():
    refusals, rng = refusals_of(Setting()), random.Random(0)
    for _ in range(2000):
        data = bytearray(UPLOAD)
        start = rng.randrange(len(data))
        data[start : start + rng.randrange(4)] = rng.randbytes(rng.randrange(4))
        response = refusals.response_to(bytes(data), "")
        assert response is None or response.startswith(b"HTTP/1.1 503 ")


async def test_a_server_sends_and_reports_the_refusal_and_serves_other_connections():
    setting = Setting()
    gateway = setting.node.gateway
    server = HttpServer(
        make_app(gateway), None, HttpLimits(8, 8192, 30, 30), gateway.clock, gateway.upload_memory
    )
    address = await server.listen("127.0.0.1", 0, refusals=refusals_of(setting))

    async def response_to(request):
        reader, writer = await asyncio.open_connection(*address)
        writer.write(request)
        response = await reader.read()
        writer.close()
        return response

    try:
        # This connection also makes the kernel defer later connections until they have data.
        live = await response_to(b"GET /minio/health/live HTTP/1.0\r\n\r\n")
        head, _, body = (await response_to(UPLOAD)).partition(b"\r\n\r\n")
    finally:
        await server.stop(5)

    assert live.startswith(b"HTTP/1.1 200 ")
    assert head.startswith(b"HTTP/1.1 503 ")
    assert b"\r\ncontent-length: %d\r\n" % len(body) in head
    assert b"<Code>SlowDown</Code>" in body
    assert [report.operation for report in setting.records.reports] == ["Shed"]
    assert re.fullmatch(r"127\.0\.0\.1:\d+", setting.records.reports[0].remote)
