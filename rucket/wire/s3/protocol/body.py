"""The payload of a request, as it comes in from the HTTP server: unframed, bounded, verified.

::

    receive ──> [aws-chunked decoder] ──> read() ──> the operation hashes and keeps the bytes
                        │ trailers                             │ hashers()
                        └──────────────> verify() <────────────┘

The bytes are verified by a declared SHA-256 or chunk signatures (`x-amz-content-sha256`),
`Content-MD5`, `x-amz-checksum-*` as header or trailer, and the declared length. Until `verify` has
returned, nothing of a body is to be believed. Source: S3 API Reference, "PutObject", "Checking
object integrity" and "Transferring Payload in Multiple Chunks".
"""

from __future__ import annotations

import hashlib
from typing import TYPE_CHECKING

import msgspec
from typing_extensions import override

from rucket.model.checksums import ChecksumAlgorithm
from rucket.model.errors import (
    BadDigest,
    EntityTooLarge,
    IncompleteBody,
    MaxMessageLengthExceeded,
    RequestTimeout,
    SlowDown,
    XAmzContentSHA256Mismatch,
)
from rucket.service.upload_memory import UploadMemory
from rucket.wire.http.headers import parse_content_length, parse_content_md5
from rucket.wire.s3.protocol.checksums import (
    DEFAULT_ALGORITHM,
    DeclaredChecksum,
    Hasher,
    check_digest,
    new_hasher,
    parse_declared_checksum,
    parse_trailer_names,
    whole_checksum,
)
from rucket.wire.s3.protocol.operation import Body
from rucket.wire.sigv4.chunked_payload import ChunkedPayloadDecoder
from rucket.wire.sigv4.payload_hash import PayloadKind

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.model.records import Checksum
    from rucket.ports.asgi import Receive
    from rucket.ports.clock import Clock
    from rucket.ports.tasks import Tasks
    from rucket.service.gateway import ServiceSettings
    from rucket.wire.sigv4.signature import SigningContext

DECODED_INLINE_BYTES_MAX = 128 * 1024
"""Signed chunks above this are hashed off the event loop."""

_DECODED_LENGTH = "x-amz-decoded-content-length"
_FRAMING_BYTES_PER_PAYLOAD_BYTE = 2
_FRAMING_BYTES_MAX = 64 * 1024


class BodyPromises(msgspec.Struct, frozen=True):
    """The promises of a request about its body, beside the length: None for missing ones."""

    sha256: str | None = None
    md5: bytes | None = None
    checksum: DeclaredChecksum | None = None


def read_promises(
    headers: Mapping[str, str], context: SigningContext | None, *, checksum_covers_body: bool
) -> BodyPromises:
    """The promises of the headers.

    Args:
        context: of the signature; None for an anonymous request.
        checksum_covers_body: False where `x-amz-checksum-*` is about something else, as in
            CompleteMultipartUpload.

    Raises:
        InvalidRequest, InvalidDigest, BadDigest: a header makes no sense.
    """
    sha256 = None
    if context is not None and context.payload.kind is PayloadKind.SHA256:
        sha256 = context.payload.declared.lower()
    checksum = parse_declared_checksum(headers) if checksum_covers_body else None
    return BodyPromises(sha256, parse_content_md5(headers.get("content-md5")), checksum)


class IncomingBytes:
    """The bytes that a client sends after the headers, message by message.

    A client may send nothing for a while, and after as long in all it must have kept up a rate:
    one that sends a byte now and then would hold its place among the requests in flight for ever.

    Attributes:
        recording: if set, receives a copy of every byte that is read, including any framing.
    """

    recording: bytearray | None = None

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
        self._left_s = settings.body_idle_timeout_s
        self._has_begun = False
        # Source: RFC 9112 §6.3.
        is_announced = "transfer-encoding" in headers or headers.get("content-length", "0") != "0"
        self.has_ended = not is_announced
        self.received_bytes = 0

    async def read(self) -> bytes | bytearray:
        """The bytes of the next message; `has_ended` is set with the last one.

        Raises:
            RequestTimeout: nothing came in time, or too little.
            IncompleteBody: the client went away.
        """
        self._has_begun = True
        if self._left_s <= 0:
            self.has_ended = True
            raise RequestTimeout
        wait_s = min(self._settings.body_idle_timeout_s, self._left_s)
        started_s = self._clock.monotonic_s()
        try:
            message = await self._tasks.within(wait_s, self._receive())
        except TimeoutError as error:
            self.has_ended = True
            raise RequestTimeout from error
        self._left_s -= self._clock.monotonic_s() - started_s
        if message["type"] != "http.request":
            self.has_ended = True
            raise IncompleteBody("The client went away before the body had ended.")
        data: bytes | bytearray = message["body"]
        if self.recording is not None:
            self.recording += data
        size_bytes = len(data)
        self.received_bytes += size_bytes
        self._left_s += size_bytes / self._settings.body_bytes_per_s_min
        self.has_ended = not message["more_body"]
        return data

    @property
    def is_left_unread(self) -> bool:
        """Whether the client is sending bytes that no operation has read.

        A client that waits for ``100 Continue`` isn't: it sends nothing after a final answer.
        """
        return not self.has_ended and (self._has_begun or "expect" not in self._headers)

    async def discard(self, size_bytes_max: int) -> None:
        """Reads on until the end, so that the client gets to see an early answer.

        Doesn't begin with more than `size_bytes_max` bytes, where the client said how many it will
        be; stops after as many, or when the client is gone or too slow.
        """
        limit = self.received_bytes + size_bytes_max
        if _announced_bytes(self._headers) > limit:
            return
        while not self.has_ended and self.received_bytes < limit:
            try:
                await self.read()
            except (IncompleteBody, RequestTimeout):
                return


class RequestBody(Body):
    """The payload in the incoming bytes.

    Args:
        context: of the signature; None for an anonymous request.
        promises: compared by `verify`.
        settings: how large and how slow a body may be.
        tasks: for hashing large pieces off the event loop.
        memory: for operations that need the body as a whole.

    Raises:
        InvalidRequest: a header about the length or the framing makes no sense.
        EntityTooLarge: the declared length is too large.
    """

    def __init__(
        self,
        incoming: IncomingBytes,
        headers: Mapping[str, str],
        context: SigningContext | None,
        promises: BodyPromises,
        settings: ServiceSettings,
        tasks: Tasks,
        memory: UploadMemory,
    ) -> None:
        self._incoming = incoming
        self._tasks = tasks
        self.memory = memory
        self._size_bytes_max = settings.body_size_bytes_max
        self._content_length = parse_content_length(headers.get("content-length"))
        self._decoder: ChunkedPayloadDecoder | None = None
        self._hashes_chunks = False
        self.size_bytes = 0 if incoming.has_ended else self._content_length
        # `x-amz-content-sha256` is a digest or says that there is a framing. ``aws-chunked`` in
        # Content-Encoding says nothing: clients send it with plain bodies, too.
        if promises.sha256 is None and context is not None and context.payload.kind.is_chunked:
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
        self._promises = promises
        self.declared_checksum = promises.checksum
        self.md5: Hasher | None = None
        if promises.md5 is not None:
            self.md5 = hashlib.md5(usedforsecurity=False)
        self._sha256 = None if promises.sha256 is None else hashlib.sha256()
        self._checksum: Hasher | None = None
        if promises.checksum is not None:
            algorithm = promises.checksum.algorithm
            self._checksum = self.hasher_of(algorithm) or new_hasher(algorithm)
            if algorithm is ChecksumAlgorithm.MD5:
                self.md5 = self._checksum

    @override
    async def read(self) -> bytes | bytearray | memoryview:
        incoming = self._incoming
        while not incoming.has_ended:
            data = await incoming.read()
            piece = data if self._decoder is None else await self._decode(self._decoder, data)
            self._size_bytes_read += len(piece)
            if self._size_bytes_read > self._size_bytes_max:
                raise self._too_large(self._size_bytes_read)
            if piece:
                return piece
        if not self._is_complete:
            if self._content_length not in (None, incoming.received_bytes):
                raise IncompleteBody
            if self._decoder is not None:
                self._trailers = self._decoder.finish()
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
        assert self._is_complete, "verify comes after the end of the body"
        promises = self._promises
        if self._sha256 is not None and self._sha256.hexdigest() != promises.sha256:
            raise XAmzContentSHA256Mismatch(
                ClientComputedContentSHA256=promises.sha256 or "",
                S3ComputedContentSHA256=self._sha256.hexdigest(),
            )
        if promises.md5 is not None and self.md5 is not None and self.md5.digest() != promises.md5:
            raise BadDigest("The Content-MD5 you specified did not match what we received.")
        if promises.checksum is not None and self._checksum is not None:
            expected = promises.checksum.expected_digest(self._trailers)
            check_digest(promises.checksum.algorithm, expected, self._checksum.digest())

    async def _decode(
        self, decoder: ChunkedPayloadDecoder, data: bytes | bytearray
    ) -> bytearray | memoryview:
        """The payload in `data`; several chunks in a buffer that `ingest` takes without a copy."""
        framed_bytes_max = self._size_bytes_max * _FRAMING_BYTES_PER_PAYLOAD_BYTE
        if self._incoming.received_bytes > framed_bytes_max + _FRAMING_BYTES_MAX:
            raise self._too_large(self._incoming.received_bytes)
        if self._hashes_chunks and len(data) > DECODED_INLINE_BYTES_MAX:
            pieces = await self._tasks.run_blocking(decoder.feed, data)
        else:
            pieces = decoder.feed(data)
        return pieces[0] if len(pieces) == 1 else bytearray().join(pieces)

    def _too_large(self, size_bytes: int) -> EntityTooLarge:
        return EntityTooLarge(
            ProposedSize=str(size_bytes),
            MaxSizeAllowed=str(self._size_bytes_max),
        )


class NoBody(Body):
    """The body of a request that has none and needs none, as nearly every GET."""

    size_bytes: int | None = 0
    memory = UploadMemory()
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
        """Promises about a missing body aren't looked at."""


NO_BODY = NoBody()


class ChecksummedBody:
    """A request's body, with the checksums that are kept and answered.

    Args:
        body: of the request; it verifies the request's declarations.
        kept: the algorithm to keep; None keeps the declared one, or the default.
    """

    __slots__ = ("_body", "_hasher", "_hashers", "_kept", "md5", "read", "size_bytes", "verify")

    def __init__(self, body: Body, kept: ChecksumAlgorithm | None = None) -> None:
        declared = body.declared_checksum
        if kept is None:
            kept = DEFAULT_ALGORITHM if declared is None else declared.algorithm
        self._body = body
        self._kept = kept
        self._hashers = body.hashers()
        md5 = body.md5
        if md5 is None:  # it costs more than everything else together: never twice
            md5 = hashlib.md5(usedforsecurity=False)
            self._hashers.append(md5)
        self.md5 = md5
        hasher = md5 if kept is ChecksumAlgorithm.MD5 else body.hasher_of(kept)
        if hasher is None:
            hasher = new_hasher(kept)
            self._hashers.append(hasher)
        self._hasher = hasher
        self.size_bytes = body.size_bytes
        self.read = body.read
        self.verify = body.verify

    def hashers(self) -> list[Hasher]:
        """The hashers, which must see every byte."""
        return self._hashers

    def checksum(self) -> Checksum:
        """The one that is kept, once the body has been verified."""
        return whole_checksum(self._kept, self._hasher.digest())

    def answered_checksum(self) -> Checksum:
        """The one that the client is told: in the algorithm it used, if it did."""
        declared = self._body.declared_checksum
        if declared is None:
            return self.checksum()
        hasher = self._body.hasher_of(declared.algorithm)
        assert hasher is not None, "the body verifies what was declared"
        return whole_checksum(declared.algorithm, hasher.digest())


def _announced_bytes(headers: Mapping[str, str]) -> int:
    """The content length; 0 where it isn't known, or isn't one."""
    text = headers.get("content-length", "")
    return int(text) if text.isascii() and text.isdigit() else 0


async def read_small(body: Body, size_bytes_max: int) -> bytes:
    """The whole of a body that has to be looked at as a whole (an XML document), verified.

    Raises:
        MaxMessageLengthExceeded: it is longer than `size_bytes_max`.
        SlowDown: there are many long ones at the moment.
        S3Error: as `Body.read` and `Body.verify`.
    """
    if (body.size_bytes or 0) > size_bytes_max:
        raise MaxMessageLengthExceeded(MaxMessageLengthBytes=str(size_bytes_max))
    hashers, memory = body.hashers(), body.memory
    collected = bytearray()
    try:
        while piece := await body.read():
            size_bytes = len(collected) + len(piece)
            if size_bytes > size_bytes_max:
                raise MaxMessageLengthExceeded(MaxMessageLengthBytes=str(size_bytes_max))
            if not memory.acquire_for_document(len(collected), size_bytes):
                raise SlowDown
            collected += piece
            for hasher in hashers:
                hasher.update(piece)
        body.verify()
        return bytes(collected)
    finally:
        memory.release(len(collected))
