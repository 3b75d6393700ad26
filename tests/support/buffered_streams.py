"""Implements the `HttpStreams` port with a function that handles whole requests."""

from dataclasses import dataclass


@dataclass
class _Response:
    status: int
    headers: dict
    body: bytes

    async def read(self):
        chunk, self.body = self.body[:65536], self.body[65536:]
        return chunk

    def close(self):
        self.body = b""


class BufferedStreams:
    """`await handle(method, target, headers, body)` must return the status, headers and body."""

    def __init__(self, handle, host="127.0.0.1:9000"):
        self.handle = handle
        self.host = host

    async def send(self, request, body, _timeout_s=None):
        data = body if isinstance(body, bytes) else b"".join([chunk async for chunk in body])
        assert len(data) == request.size_bytes
        return _Response(*await self.handle(request.method, request.target, request.headers, data))
