"""The bodies that SDKs send reach the blob writer in the buffers into which they were read.

The unsigned shapes were recorded over TLS from boto3 1.44, the AWS SDKs for Go (1.118) and Java
(2.59), and rclone 1.73.
"""

from __future__ import annotations

import asyncio
import base64
import hashlib
import zlib
from random import Random
from types import SimpleNamespace
from typing import NamedTuple

import pytest

from rucket.net.http.connection import Connection
from rucket.net.http.server import HttpServer
from rucket.service.s3 import ingest
from rucket.wire.app import make_app
from rucket.wire.sigv4.canonical_request import SignedRequest
from rucket.wire.sigv4.signer import sign_headers
from tests.functional.chunk_signer import ChunkSigner
from tests.unit.fakes import ALICE, Node
from tests.unit.in_process_client import HOST, Client
from tests.unit.net.http.serving import LIMITS, MIB, refuse
from tests.unit.wire.twin_gateways import AS_ALICE

KIB = 1024
DATA = Random(0).randbytes(8 * MIB)
UNSIGNED, SIGNED = "STREAMING-UNSIGNED-PAYLOAD-TRAILER", "STREAMING-AWS4-HMAC-SHA256-PAYLOAD"


class Shape(NamedTuple):
    payload: str
    aws_chunk_bytes: int = 0
    http_chunk_bytes: int = 0


SHAPES = {
    "boto3": Shape(UNSIGNED, MIB, 128 * KIB),
    "go": Shape(UNSIGNED, len(DATA)),
    "java": Shape(UNSIGNED, 128 * KIB),
    "rclone": Shape("UNSIGNED-PAYLOAD"),
    "signed chunks": Shape(SIGNED, 64 * KIB),
    "signed chunks behind a proxy": Shape(SIGNED, 64 * KIB, 32 * KIB),
}


def _split(data, size_bytes):
    return [data[start : start + size_bytes] for start in range(0, len(data), size_bytes)]


def _chunks(data, size_bytes, trailer=b""):
    chunks = (b"%x\r\n%b\r\n" % (len(each), each) for each in _split(data, size_bytes))
    return b"".join(chunks) + b"0\r\n" + trailer + b"\r\n"


def _request(shape, now_ms):
    headers, body = {"host": HOST}, DATA
    if shape.aws_chunk_bytes:
        headers["content-encoding"] = "aws-chunked"
        headers["x-amz-decoded-content-length"] = str(len(DATA))
    else:
        headers["content-md5"] = base64.b64encode(hashlib.md5(DATA).digest()).decode()
    if shape.payload == UNSIGNED:
        headers["x-amz-trailer"] = "x-amz-checksum-crc32"
        checksum = base64.b64encode(zlib.crc32(DATA).to_bytes(4))
        body = _chunks(DATA, shape.aws_chunk_bytes, b"x-amz-checksum-crc32:%b\r\n" % checksum)
    request = SignedRequest("PUT", b"/bucket/key", b"", headers)
    headers |= sign_headers(request, AS_ALICE, now_ms, shape.payload)
    if shape.payload == SIGNED:
        signer = ChunkSigner(
            {name.title(): value for name, value in headers.items()},
            SimpleNamespace(secret_key=ALICE.secret_access_key),
        )
        body = b"".join(map(signer.chunk, [*_split(DATA, shape.aws_chunk_bytes), b""]))
    if shape.http_chunk_bytes:
        headers["transfer-encoding"], body = "chunked", _chunks(body, shape.http_chunk_bytes)
    else:
        headers["content-length"] = str(len(body))
    lines = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
    return f"PUT /bucket/key HTTP/1.1\r\n{lines}\r\n".encode(), body


class _FastClient(asyncio.Transport):
    """Sends without a pause whenever the connection reads, so timing cannot affect the buffers."""

    def __init__(self, connection):
        super().__init__()
        self._connection, self._is_reading, self.unsent = connection, True, memoryview(b"")
        self.response = asyncio.get_running_loop().create_future()

    def pause_reading(self):
        self._is_reading = False

    def resume_reading(self):
        self._is_reading = True
        asyncio.get_running_loop().call_soon(self.send)

    def send(self):
        while self._is_reading and self.unsent:
            with self._connection.get_buffer(-1)[: 200 * KIB] as space:
                size_bytes = min(len(space), len(self.unsent))
                space[:size_bytes], self.unsent = self.unsent[:size_bytes], self.unsent[size_bytes:]
            self._connection.buffer_updated(size_bytes)

    def write(self, data):
        self.response.set_result(data)


@pytest.mark.parametrize("shape", SHAPES.values(), ids=SHAPES)
async def test_a_part_is_written_from_three_buffers_without_joining(shape, monkeypatch):
    gateway, received, written = Node().gateway, [], []
    application, write = make_app(gateway), ingest._BlobSink.write
    client = Client(application, ALICE)
    await client.request("PUT", "/bucket")

    async def serve(scope, receive, send):
        async def record():
            message = await receive()
            received.append(message["body"])
            return message

        await application(scope, record, send)

    def record_write(sink, data, is_last):
        written.append(data)
        write(sink, data, is_last)

    monkeypatch.setattr(ingest._BlobSink, "write", record_write)
    server = HttpServer(serve, refuse, LIMITS, gateway.clock, gateway.upload_memory)
    connection = Connection(server)
    transport = _FastClient(connection)
    connection.connection_made(transport)
    head, body = _request(shape, gateway.clock.wall_ms())
    transport.unsent = memoryview(head)
    transport.send()
    transport.unsent = memoryview(body)
    response = await transport.response
    connection.connection_lost(None)

    assert response.startswith(b"HTTP/1.1 200 ")
    assert hashlib.md5(DATA).hexdigest().encode() in response
    assert len(written) == 3
    assert list(map(id, written)) == list(map(id, received))
    assert (await client.request("GET", "/bucket/key")).body == DATA
    assert gateway.upload_memory.held_bytes == 0
