"""One request and its response, on their way through the application.

Knows ASGI and nothing of S3: sees to it that a client gets its answer whole, or learns that it
isn't whole, and that no work goes on for a client that has left.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.ports.asgi import CIPHER_SUITE, IS_ONE_TOO_MANY, TLS_VERSION
from rucket.wire.s3.protocol.body import IncomingBytes

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Sequence

    from rucket.ports.asgi import HeaderPairs, Message, Receive, Scope, Send
    from rucket.ports.disk import Buffer
    from rucket.ports.tasks import Tasks
    from rucket.service.gateway import Gateway
    from rucket.wire.s3.protocol.operation import S3Response
    from rucket.wire.s3.protocol.request_observer import DeletedKey

DISCARDED_BYTES_MAX = 16 * 1024 * 1024
"""How much of a body is read before an early answer, so that the client comes to reading it."""

DISCARDING_S_MAX = 5.0

_PIECES_PER_TURN = 8
_WITHOUT_CONTENT_LENGTH = frozenset({204, 304})
_SERVER = (b"server", b"Rucket")
_CLOSE = (b"connection", b"close")
_CONTENT_LENGTH = b"content-length"


class Exchange:
    """One request and its response.

    Attributes:
        operation, bucket, access_key_id, requester_id, error_code, status, deleted, form_key: facts
            for the report, as they become known.
        started_s: when it began, by a clock that only ever goes on.
        turnaround_s: until the answer began; 0 if it never did.
        response_bytes: of the body, as far as it was sent.
        discarded_bytes_max: how much of an unwanted body is read, so that the client sees the
            answer.
        is_admitted: whether it counts as a request in flight.
        is_for_control: whether it is a request of the S3 Control API.
        is_for_website: whether a browser wants a page, and no document of S3.
        host_bucket: the bucket that the Host header names. Empty for a path-style request.
        bucket_region: the region of its bucket; empty where it has none.
        remote: the client's address.
        cipher_suite, tls_version: of the connection; empty without TLS.
        closes_connection: whether this is the last answer on its connection.
    """

    # Set where there is something to say: most requests change few of them.
    operation = "Unknown"
    bucket: str | None = None
    access_key_id = ""
    requester_id = ""
    error_code = ""
    status = 0
    turnaround_s = 0.0
    answer_headers: Sequence[tuple[str, str]] = ()
    deleted: Sequence[DeletedKey] = ()
    form_key = ""
    response_bytes = 0
    discarded_bytes_max = DISCARDED_BYTES_MAX
    is_admitted = False
    is_for_control = False
    is_for_website = False
    host_bucket = ""
    bucket_region = b""

    def __init__(self, gateway: Gateway, scope: Scope, receive: Receive, send: Send) -> None:
        self.started_s = gateway.clock.monotonic_s()
        self._tasks: Tasks = gateway.tasks
        self._send = send
        self.scope = scope
        self.method: str = scope["method"]
        self.scheme: str = scope["scheme"]
        self.raw_path: bytes = scope["raw_path"]
        self.raw_query: bytes = scope["query_string"]
        self.headers = _headers(scope["headers"])
        self.incoming = IncomingBytes(
            receive, self.headers, gateway.tasks, gateway.clock, gateway.settings
        )
        self.request_id = gateway.random.token_bytes(8).hex().upper()
        self.received_ms = gateway.clock.wall_ms()
        client = scope.get("client")
        self.remote = f"{client[0]}:{client[1]}" if client else ""
        self.cipher_suite: str = scope.get(CIPHER_SUITE, "")
        self.tls_version: str = scope.get(TLS_VERSION, "")
        self.closes_connection: bool = scope.get(IS_ONE_TOO_MANY, False)

    @property
    def target(self) -> str:
        """Path and query as they came, for logs."""
        raw = self.raw_path + b"?" + self.raw_query if self.raw_query else self.raw_path
        return raw.decode("latin-1")

    async def respond(self, response: S3Response, host_id: str) -> None:
        """Sends the response.

        Raises:
            ClientGoneError: the client didn't wait for all of it.
            Exception: raised by the iterator of the body; the client sees a broken connection,
                since the headers have promised more bytes.
        """
        self.status = response.status
        self.answer_headers = response.headers
        self.deleted = response.deleted
        if response.key:
            self.form_key, self.requester_id = response.key, response.requester_id
        headers = _encoded(response.headers)
        headers += (
            (b"x-amz-request-id", self.request_id.encode()),
            (b"x-amz-id-2", host_id.encode()),
            _SERVER,
        )
        if self.bucket_region:
            headers.append((b"x-amz-bucket-region", self.bucket_region))
        body = response.body
        if isinstance(body, bytes | bytearray | memoryview):
            await self._send_bytes(response.status, headers, body)
        else:
            await self._stream(response.status, headers, body)

    async def _send_bytes(
        self, status: int, headers: list[tuple[bytes, bytes]], body: Buffer
    ) -> None:
        if status not in _WITHOUT_CONTENT_LENGTH and _CONTENT_LENGTH not in dict(headers):
            headers.append((_CONTENT_LENGTH, b"%d" % len(body)))
        if self.method == "HEAD":
            body = b""
        if self.incoming.is_left_unread:
            await self._discard_rest()
        if self.closes_connection or not self.incoming.has_ended:
            headers.append(_CLOSE)
        await self._send(
            {"type": "http.response.start", "status": status, "headers": headers, "body": body}
        )
        self.response_bytes = len(body)

    async def _discard_rest(self) -> None:
        """Reads the rest of the client's body, if it is short.

        The HTTP server closes the connection once it has answered and something is left unread; a
        client that is sending then may never get to see the answer.
        """
        try:
            await self._tasks.within(
                DISCARDING_S_MAX, self.incoming.discard(self.discarded_bytes_max)
            )
        except TimeoutError:
            return

    async def _stream(
        self,
        status: int,
        headers: list[tuple[bytes, bytes]],
        pieces: AsyncIterator[Buffer],
    ) -> None:
        count = 0
        # The head leaves with the first piece: a client that is woken for it alone can't do much.
        message: Message = {"type": "http.response.start", "status": status, "headers": headers}
        try:
            async for piece in pieces:
                await self._send({**message, "body": piece, "more_body": True})
                message = {"type": "http.response.body"}
                self.response_bytes += len(piece)
                count += 1
                if count % _PIECES_PER_TURN == 0:
                    await self._tasks.sleep(0)  # or a quick client would keep others waiting
            await self._send({**message, "body": b"", "more_body": False})
        finally:
            await close_pieces(pieces)


async def close_pieces(pieces: AsyncIterator[Buffer]) -> None:
    """Closes an iterator, so that it frees its resources."""
    close = getattr(pieces, "aclose", None)
    if close is not None:
        await close()


def _headers(pairs: HeaderPairs) -> dict[str, str]:
    """Lower-case names; the values of a repeated one joined."""
    headers = {name.decode("latin-1"): value.decode("latin-1") for name, value in pairs}
    if len(headers) < len(pairs):
        headers.clear()
        for raw_name, raw_value in pairs:
            name, value = raw_name.decode("latin-1"), raw_value.decode("latin-1")
            headers[name] = f"{headers[name]},{value}" if name in headers else value
    return headers


def _encoded(headers: Sequence[tuple[str, str]]) -> list[tuple[bytes, bytes]]:
    """One byte a character, as the headers came in; UTF-8 where there are other characters."""
    try:
        return [(name.encode(), value.encode("latin-1")) for name, value in headers]
    except UnicodeEncodeError:
        return [(name.encode(), _header_value(value)) for name, value in headers]


def _header_value(value: str) -> bytes:
    try:
        return value.encode("latin-1")
    except UnicodeEncodeError:
        return value.encode()
