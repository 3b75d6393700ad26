"""One S3 operation as the wire layer sees it: a request with its target resolved and its signature
verified goes in, a response comes out.

Operations are async functions in `rucket.wire.s3.operations`. They raise `S3Error` for a client's
mistake; the application renders that as an error document.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Protocol

import msgspec

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence

    from rucket.model.checksums import ChecksumAlgorithm
    from rucket.ports.disk import Buffer
    from rucket.service.authorization.requester import Requester
    from rucket.service.gateway import Gateway
    from rucket.service.upload_memory import UploadMemory
    from rucket.wire.http.request_target import QueryParameters
    from rucket.wire.s3.protocol.checksums import DeclaredChecksum, Hasher
    from rucket.wire.s3.protocol.request_observer import DeletedKey


class Body(Protocol):
    """The payload of a request: framing removed, read once, never held whole."""

    size_bytes: int | None
    """How long it will be, where the client said so."""

    memory: UploadMemory
    """Counts the parts of it that are held in memory."""

    declared_checksum: DeclaredChecksum | None
    """The client's ``x-amz-checksum-…``; `verify` compares it."""

    async def read(self) -> bytes | bytearray | memoryview:
        """The next piece, empty at the end, and the caller's from now on. The first call makes the
        server answer ``100 Continue``, so authorise before.

        Raises:
            S3Error: the body broke off, was too long, came too slowly, or a chunk's signature or
                framing is wrong.
        """
        ...

    md5: Hasher | None
    """The one of `hashers` that computes an MD5, if the client has sent one."""

    def hashers(self) -> list[Hasher]:
        """The hashers to feed with every byte of the payload, in order, for `verify`."""
        ...

    def hasher_of(self, algorithm: ChecksumAlgorithm) -> Hasher | None:
        """The one of `hashers` that computes this checksum, if one does: so it is computed only
        once.
        """
        ...

    def verify(self) -> None:
        """Compares digests once the body has been read to its end and the hashers fed: the
        payload's SHA-256, Content-MD5, x-amz-checksum-* as header or trailer. Nothing may be
        committed before.

        Raises:
            XAmzContentSHA256Mismatch, BadDigest: they differ.
        """
        ...


class S3Request(msgspec.Struct, frozen=True):
    """A request whose sender is known. A Struct, because one is made for every request.

    Attributes:
        headers: lower-case names; repeated headers joined with ``,``.
        requester: its signer; the anonymous requester if it isn't signed.
        raw_path: as it came, percent-encoded, for error documents.
        scheme: ``http`` or ``https``, as the client's connection to us has it.
        remote: the client's address and port.
        tls_version: as ``TLSv1.3``; empty without TLS.
        source_arn, source_account_id: of the resource for which S3 itself makes the request.
    """

    method: str
    bucket: str | None
    key: str | None
    query: QueryParameters
    headers: Mapping[str, str]
    requester: Requester
    body: Body
    raw_path: str
    scheme: str
    host: str
    request_id: str
    remote: str = ""
    received_ms: int = 0
    tls_version: str = ""
    source_arn: str = ""
    source_account_id: str = ""


class S3Response(msgspec.Struct):
    """A response.

    Attributes:
        headers: in order; the application adds the request id, the date and, for a body of
            bytes, its Content-Length.
        body: all of it, or an iterator whose Content-Length the operation has put in `headers`.
            The iterator is always closed (``aclose``).
        deleted: see `RequestReport.deleted`.
        requester_id, key: of an upload by a form, which only its body names.
    """

    status: int = 200
    headers: list[tuple[str, str]] = msgspec.field(default_factory=list)
    body: Buffer | AsyncIterator[Buffer] = b""
    deleted: Sequence[DeletedKey] = ()
    requester_id: str = ""
    key: str = ""


def xml_response(document: bytes, headers: Iterable[tuple[str, str]] = ()) -> S3Response:
    """The answer that is an XML document."""
    return S3Response(headers=[("content-type", "application/xml"), *headers], body=document)


Operation = Callable[["S3Request", "Gateway"], Awaitable[S3Response]]


@dataclass(frozen=True, slots=True)
class Route:
    """An operation.

    Attributes:
        name: S3's, for logs and metrics.
        checksum_covers_body: whether `x-amz-checksum-*` is about the request's body, and not about
            an object that the request names.
        may_take_long: whether clients are told meanwhile that they are still to be answered
            (`rucket.wire.s3.slow_responses`).
    """

    name: str
    run: Operation
    checksum_covers_body: bool = True
    may_take_long: bool = False
