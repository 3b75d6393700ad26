"""Reads a request body from the HTTP server, removing its framing and enforcing limits and digests.

::

    receive ──> [aws-chunked decoder] ──> read() ──> the operation hashes and keeps the bytes
                        │ trailers                             │ hashers()
                        └──────────────> verify() <────────────┘

A body is verified against its declared length, its SHA-256 or chunk signatures
(`x-amz-content-sha256`), `Content-MD5`, and any `x-amz-checksum-*` header or trailer. Do not trust
a body until `verify` has returned. Source: S3 API Reference, "PutObject", "Checking object
integrity" and "Transferring Payload in Multiple Chunks".
"""

from __future__ import annotations

import hashlib
from typing import TYPE_CHECKING, override

import msgspec

from rucket.model.errors import (
    BadDigest,
    EntityTooLarge,
    IncompleteBody,
    MaxMessageLengthExceeded,
    RequestTimeout,
    XAmzContentSHA256Mismatch,
)
from rucket.model.objects.checksums import ChecksumAlgorithm
from rucket.service.data.checksum_hashers import Hasher, new_hasher
from rucket.service.data.upload_memory import MemoryCharge, UploadMemory
from rucket.wire.http.headers import parse_content_length, parse_content_md5, parse_number
from rucket.wire.s3.protocol.checksums import (
    DEFAULT_ALGORITHM,
    DeclaredChecksum,
    check_digest,
    full_object_checksum,
    parse_declared_checksum,
    parse_trailer_names,
)
from rucket.wire.s3.protocol.operation import Body
from rucket.wire.sigv4.chunked_payload import ChunkedPayloadDecoder
from rucket.wire.sigv4.payload_hash import PayloadKind

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from rucket.model.records import Checksum
    from rucket.ports.asgi import Message, Receive
    from rucket.ports.clock import Clock
    from rucket.ports.tasks import Tasks
    from rucket.service.context import ServiceSettings
    from rucket.service.limits.request_meter import RequestMeter
    from rucket.wire.sigv4.signature import SigningContext

DECODED_INLINE_BYTES_MAX = 128 * 1024
"""Signed chunks above this size are hashed off the event loop."""

_DECODED_LENGTH = "x-amz-decoded-content-length"
_FRAMING_BYTES_PER_PAYLOAD_BYTE = 2
_FRAMING_BYTES_MAX = 64 * 1024


class DeclaredDigests(msgspec.Struct, frozen=True):
    """The digests that a request declares for its body. Each is None if it is not declared."""

    sha256: str | None = None
    md5: bytes | None = None
    checksum: DeclaredChecksum | None = None


def parse_declared_digests(
    headers: Mapping[str, str], context: SigningContext | None, *, checksum_covers_body: bool
) -> DeclaredDigests:
    """Parses the digests that the headers declare.

    Args:
        context: the signing context, or None for an anonymous request.
        checksum_covers_body: False if `x-amz-checksum-*` describes something other than the body,
            as in CompleteMultipartUpload.

    Raises:
        InvalidRequest, InvalidDigest, BadDigest: a header is invalid.
    """
    sha256 = None
    if context is not None and context.payload.kind is PayloadKind.SHA256:
        sha256 = context.payload.declared.lower()
    checksum = parse_declared_checksum(headers) if checksum_covers_body else None
    return DeclaredDigests(sha256, parse_content_md5(headers.get("content-md5")), checksum)


class IncomingBytes:
    """The raw bytes that a client sends after the headers.

    Both an idle timeout and a minimum average rate are enforced. Without the minimum rate, a client
    that trickles bytes could occupy a request slot forever.

    Attributes:
        recording: if set, receives a copy of every byte that is read, including any framing.
        meter: if set, delays each read. The delay is not charged to the client.
    """

    recording: bytearray | None = None
    meter: RequestMeter | None = None

    def __init__(
        self,
        receive: Receive,
        headers: Mapping[str, str],
        tasks: Tasks,
        clock: Clock,
        settings: ServiceSettings,
    ) -> None:
        self._receive = receive
        self._headers = headers
        self._tasks = tasks
        self._clock = clock
        self._settings = settings
        self._remaining_s = settings.body_idle_timeout_s
        self._has_started = False
        # Source: RFC 9112 §6.3.
        has_body = "transfer-encoding" in headers or headers.get("content-length", "0") != "0"
        self.has_ended = not has_body
        self.received_bytes = 0

    async def read(self) -> bytes | bytearray:
        """Returns the bytes of the next message, and sets `has_ended` on the last message.

        Raises:
            RequestTimeout: the client stalled or sent too slowly.
            IncompleteBody: the client disconnected.
            SlowDown: a rate limit has refused the request.
        """
        if self.meter is not None:
            await self.meter.before_receiving(self.received_bytes, self.announced_bytes())
        self._has_started = True
        if self._remaining_s <= 0:
            self.has_ended = True
            raise RequestTimeout
        wait_s = min(self._settings.body_idle_timeout_s, self._remaining_s)
        started_s = self._clock.monotonic_s()
        try:
            message = await self._tasks.within(wait_s, self._receive())
        except TimeoutError as error:
            self.has_ended = True
            raise RequestTimeout from error
        self._remaining_s -= self._clock.monotonic_s() - started_s
        if message["type"] != "http.request":
            self.has_ended = True
            raise IncompleteBody("The client disconnected before the end of the body.")
        data: bytes | bytearray = message["body"]
        if self.recording is not None:
            self.recording += data
        size_bytes = len(data)
        self.received_bytes += size_bytes
        self._remaining_s += size_bytes / self._settings.body_bytes_per_s_min
        self.has_ended = not message["more_body"]
        if self.meter is not None:
            self.meter.record_received(size_bytes, self.announced_bytes())
            await self.meter.pace_upload(has_ended=self.has_ended)
        return data

    def announced_bytes(self) -> int:
        """Returns the amount of data that the client has announced but not yet sent."""
        total_bytes = _declared_length_bytes(self._headers) or _declared_length_bytes(
            self._headers, _DECODED_LENGTH
        )
        return 0 if self.has_ended else max(total_bytes - self.received_bytes, 0)

    def assume_started(self) -> None:
        """Notes that the client has stopped waiting for ``100 Continue``, and sends its body."""
        self._has_started = True

    async def peek_all(self) -> bytes:
        """Reads a short body, which the next call of `read` returns again.

        Raises:
            RequestTimeout, IncompleteBody: see `read`.
        """
        data = bytearray()
        while not self.has_ended:
            data += await self.read()

        async def replay() -> Message:
            return {"type": "http.request", "body": data, "more_body": False}

        self._receive, self.has_ended, self.received_bytes = replay, False, 0
        return bytes(data)

    @property
    def has_unread_bytes(self) -> bool:
        """Whether part of the request body is still waiting to be read.

        This is false while the client is waiting for ``100 Continue``. If such a client gets a
        final response instead, it never sends the body.
        """
        return not self.has_ended and (self._has_started or "expect" not in self._headers)

    async def discard(self, size_bytes_max: int) -> None:
        """Drains the body, so that the client can see an early response.

        Does nothing if the declared length exceeds `size_bytes_max`. Stops after that many bytes,
        or if the client disconnects or is too slow.
        """
        limit = self.received_bytes + size_bytes_max
        if _declared_length_bytes(self._headers) > limit:
            return
        while not self.has_ended and self.received_bytes < limit:
            try:
                await self.read()
            except IncompleteBody, RequestTimeout:
                return


class RequestBody(Body):
    """The decoded payload of a request.

    Args:
        context: the signing context, or None for an anonymous request.
        digests: the declared digests, which `verify` checks.
        settings: the limits on body size and rate.
        tasks: used to hash large chunks off the event loop.
        memory: the budget for operations that buffer the whole body.

    Attributes:
        on_complete: called once the whole body has arrived. It may raise S3Error to refuse the
            request.

    Raises:
        InvalidRequest: a length or framing header is invalid.
        EntityTooLarge: the declared length is too large.
    """

    on_complete: Callable[[], None] | None = None

    def __init__(
        self,
        incoming: IncomingBytes,
        headers: Mapping[str, str],
        context: SigningContext | None,
        digests: DeclaredDigests,
        settings: ServiceSettings,
        tasks: Tasks,
        memory: MemoryCharge,
    ) -> None:
        self._incoming = incoming
        self._tasks = tasks
        self.memory = memory
        self._size_bytes_max = settings.max_body_size_bytes
        self._content_length = parse_content_length(headers.get("content-length"))
        self._decoder: ChunkedPayloadDecoder | None = None
        self._hashes_chunks = False
        self.size_bytes = 0 if incoming.has_ended else self._content_length
        # Only `x-amz-content-sha256` indicates chunk framing. ``aws-chunked`` in Content-Encoding
        # is unreliable, because clients also send it with plain bodies.
        if digests.sha256 is None and context is not None and context.payload.kind.is_chunked:
            self.size_bytes = parse_content_length(headers.get(_DECODED_LENGTH), _DECODED_LENGTH)
            self._decoder = ChunkedPayloadDecoder(
                context, self.size_bytes, parse_trailer_names(headers)
            )
            self._hashes_chunks = context.payload.kind.has_chunk_signatures
        if self.size_bytes is not None and self.size_bytes > self._size_bytes_max:
            raise self._too_large(self.size_bytes)
        self._size_bytes_read = 0
        self._is_complete = False
        self._trailers: Mapping[str, str] = {}
        self._digests = digests
        self.declared_checksum = digests.checksum
        self.md5: Hasher | None = None
        if digests.md5 is not None:
            self.md5 = hashlib.md5(usedforsecurity=False)
        self._sha256 = None if digests.sha256 is None else hashlib.sha256()
        self._checksum: Hasher | None = None
        if digests.checksum is not None:
            algorithm = digests.checksum.algorithm
            self._checksum = self.hasher_of(algorithm) or new_hasher(algorithm)
            if algorithm is ChecksumAlgorithm.MD5:
                self.md5 = self._checksum

    @override
    async def read(self) -> bytes | bytearray | memoryview:
        incoming = self._incoming
        while not incoming.has_ended:
            data = await incoming.read()
            chunk = data if self._decoder is None else await self._decode(self._decoder, data)
            self._size_bytes_read += len(chunk)
            if self._size_bytes_read > self._size_bytes_max:
                raise self._too_large(self._size_bytes_read)
            if chunk:
                return chunk
        if not self._is_complete:
            if self._content_length not in (None, incoming.received_bytes):
                raise IncompleteBody
            if self._decoder is not None:
                self._trailers = self._decoder.finish()
            if self.on_complete is not None:
                self.on_complete()
            self._is_complete = True
        return b""

    @override
    def hashers(self) -> list[Hasher]:
        hashers: list[Hasher] = []
        if self.md5 is not None:
            hashers.append(self.md5)
        if self._sha256 is not None:
            hashers.append(self._sha256)
        if self._checksum is not None and self._checksum not in hashers:
            hashers.append(self._checksum)
        return hashers

    @override
    def hasher_of(self, algorithm: ChecksumAlgorithm) -> Hasher | None:
        if algorithm is ChecksumAlgorithm.SHA256 and self._sha256 is not None:
            return self._sha256
        if algorithm is ChecksumAlgorithm.MD5:
            return self.md5
        declared = self.declared_checksum
        return self._checksum if declared is not None and declared.algorithm is algorithm else None

    @override
    def verify(self) -> None:
        assert self._is_complete, "verify() must be called after the whole body has been read"
        digests = self._digests
        if self._sha256 is not None and self._sha256.hexdigest() != digests.sha256:
            raise XAmzContentSHA256Mismatch(
                ClientComputedContentSHA256=digests.sha256 or "",
                S3ComputedContentSHA256=self._sha256.hexdigest(),
            )
        if digests.md5 is not None and self.md5 is not None and self.md5.digest() != digests.md5:
            raise BadDigest("The Content-MD5 you specified did not match what we received.")
        if digests.checksum is not None and self._checksum is not None:
            expected = digests.checksum.expected_digest(self._trailers)
            check_digest(digests.checksum.algorithm, expected, self._checksum.digest())

    async def _decode(self, decoder: ChunkedPayloadDecoder, data: bytes | bytearray) -> bytearray:
        """Decodes `data`. `ingest` can use the returned buffer without copying it."""
        framed_bytes_max = self._size_bytes_max * _FRAMING_BYTES_PER_PAYLOAD_BYTE
        if self._incoming.received_bytes > framed_bytes_max + _FRAMING_BYTES_MAX:
            raise self._too_large(self._incoming.received_bytes)
        buffer = data if isinstance(data, bytearray) else bytearray(data)
        if self._hashes_chunks and len(buffer) > DECODED_INLINE_BYTES_MAX:
            return await self._tasks.run_blocking(decoder.feed_in_place, buffer)
        for _ in decoder.feed_in_steps(buffer):
            await self._tasks.sleep(0)
        return buffer

    def _too_large(self, size_bytes: int) -> EntityTooLarge:
        return EntityTooLarge(
            ProposedSize=str(size_bytes),
            MaxSizeAllowed=str(self._size_bytes_max),
        )


class NoBody(Body):
    """An empty request body, used for almost every GET and other requests without content."""

    size_bytes: int | None = 0
    memory = MemoryCharge(UploadMemory())
    declared_checksum: DeclaredChecksum | None = None
    md5: Hasher | None = None

    @override
    async def read(self) -> bytes:
        return b""

    @override
    def hashers(self) -> list[Hasher]:
        return []

    @override
    def hasher_of(self, algorithm: ChecksumAlgorithm) -> None:
        return None

    @override
    def verify(self) -> None:
        """Does nothing. Digests declared for an absent body are ignored."""


NO_BODY = NoBody()


class ChecksummedBody:
    """Wraps a request body and computes the checksums that are stored and returned.

    Args:
        body: the request body, which verifies the declared digests.
        algorithm: the algorithm to store. If None, the declared algorithm or the default is used.
    """

    __slots__ = (
        "_algorithm",
        "_body",
        "_hasher",
        "_hashers",
        "md5",
        "read",
        "size_bytes",
        "verify",
    )

    def __init__(self, body: Body, algorithm: ChecksumAlgorithm | None = None) -> None:
        declared = body.declared_checksum
        if algorithm is None:
            algorithm = DEFAULT_ALGORITHM if declared is None else declared.algorithm
        self._body = body
        self._algorithm = algorithm
        self._hashers = body.hashers()
        md5 = body.md5
        if md5 is None:  # MD5 costs more than everything else, so never compute it twice
            md5 = hashlib.md5(usedforsecurity=False)
            self._hashers.append(md5)
        self.md5 = md5
        hasher = md5 if algorithm is ChecksumAlgorithm.MD5 else body.hasher_of(algorithm)
        if hasher is None:
            hasher = new_hasher(algorithm)
            self._hashers.append(hasher)
        self._hasher = hasher
        self.size_bytes = body.size_bytes
        self.read = body.read
        self.verify = body.verify

    def hashers(self) -> list[Hasher]:
        """Returns the hashers, which must be fed every byte."""
        return self._hashers

    def checksum(self) -> Checksum:
        """Returns the checksum to store. Call this after the body has been verified."""
        return full_object_checksum(self._algorithm, self._hasher.digest())

    def response_checksum(self) -> Checksum:
        """Returns the checksum for the response, using the client's declared algorithm, if any."""
        declared = self._body.declared_checksum
        if declared is None:
            return self.checksum()
        hasher = self._body.hasher_of(declared.algorithm)
        assert hasher is not None, "the body computes every declared checksum"
        return full_object_checksum(declared.algorithm, hasher.digest())


def _declared_length_bytes(headers: Mapping[str, str], name: str = "content-length") -> int:
    """Returns the length in a header, or 0 if it is missing or invalid."""
    return parse_number(headers.get(name, "")) or 0


async def read_small_body(body: Body, size_bytes_max: int) -> bytes:
    """Reads and verifies a whole body that must be buffered, such as an XML document.

    The document and its parsed form stay charged to the memory budget until the request ends.

    Raises:
        MaxMessageLengthExceeded: the body is longer than `size_bytes_max`.
        SlowDown: the memory budget for large documents is exhausted.
        S3Error: see `Body.read` and `Body.verify`.
    """
    if (body.size_bytes or 0) > size_bytes_max:
        raise MaxMessageLengthExceeded(MaxMessageLengthBytes=str(size_bytes_max))
    hashers, memory = body.hashers(), body.memory
    collected = bytearray()
    while chunk := await body.read():
        if len(collected) + len(chunk) > size_bytes_max:
            raise MaxMessageLengthExceeded(MaxMessageLengthBytes=str(size_bytes_max))
        memory.add(len(chunk))
        collected += chunk
        for hasher in hashers:
            hasher.update(chunk)
    body.verify()
    memory.add_parsed(collected)
    return bytes(collected)
