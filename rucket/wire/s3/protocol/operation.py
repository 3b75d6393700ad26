"""The interface of an S3 operation, which maps a resolved and authenticated request to a response.

Operations are async functions in `rucket.wire.s3.operations`. They raise `S3Error` for a client
error, and the application renders it as an error document.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Protocol

import msgspec

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence

    from rucket.model.objects.checksums import ChecksumAlgorithm
    from rucket.model.records import VersionName
    from rucket.policy.policy_conditions import ConditionContext
    from rucket.policy.requester import Requester
    from rucket.ports.disk import Buffer
    from rucket.service.authorization.decision import DecisionTrail
    from rucket.service.context import ServiceContext
    from rucket.service.data.checksum_hashers import Hasher
    from rucket.service.data.upload_memory import MemoryCharge
    from rucket.service.limits.request_meter import RequestMeter
    from rucket.wire.http.request_target import QueryParameters
    from rucket.wire.s3.protocol.checksums import DeclaredChecksum
    from rucket.wire.s3.protocol.put_guard import PutGuard
    from rucket.wire.s3.protocol.request_observer import DeletedKey


class Body(Protocol):
    """The payload of a request, without framing. It is streamed and can be read only once."""

    size_bytes: int | None
    """The declared length, or None if it is unknown."""

    memory: MemoryCharge
    """Accounts for the parts of the body that are held in memory until the request ends."""

    declared_checksum: DeclaredChecksum | None
    """The client's ``x-amz-checksum-…`` value, which `verify` checks."""

    async def read(self) -> bytes | bytearray | memoryview:
        """Returns the next chunk, which the caller then owns, or empty bytes at the end.

        The first call sends ``100 Continue``, so authorize the request first.

        Raises:
            S3Error: the body is incomplete, too long or too slow, or a chunk's signature or framing
                is invalid.
        """
        ...

    md5: Hasher | None
    """The MD5 hasher in `hashers`, if the client sent an MD5."""

    def hashers(self) -> list[Hasher]:
        """Returns the hashers that must be fed the whole payload, in order, before `verify`."""
        ...

    def hasher_of(self, algorithm: ChecksumAlgorithm) -> Hasher | None:
        """Returns the existing hasher for an algorithm, if there is one, so that the same checksum
        is not computed twice.
        """
        ...

    def verify(self) -> None:
        """Checks the payload's SHA-256, Content-MD5 and x-amz-checksum-* header or trailer.

        Call this after the whole body has been read and hashed, and before committing anything.

        Raises:
            XAmzContentSHA256Mismatch, BadDigest: a digest does not match.
        """
        ...


class S3Request(msgspec.Struct, frozen=True):
    """An authenticated request. This class is a `msgspec.Struct` for speed, because every request
    creates an instance.

    Attributes:
        headers: the headers by lowercase name. Repeated headers are joined with ``,``.
        requester: the signer, or the anonymous requester for an unsigned request.
        raw_path: the percent-encoded path, for error documents.
        scheme: ``http`` or ``https``, according to the connection to this server.
        remote: the client's address and port.
        tls_version: the TLS version, such as ``TLSv1.3``. Empty without TLS.
        source_arn, source_account_id: the resource on whose behalf S3 itself makes the request.
        put_guard: set for a PUT to an object. See `PutGuard`.
        region: the region of this server.
        trail: receives the authorization decisions, for the audit log.
        owner_accounts: see `Access.owner_accounts`.
        version: the version that ``versionId`` refers to, once it has been resolved.
        read_condition: if set, supplies the value of every policy condition key. See
            `rucket.wire.s3.isolated_reads`.
        meter: set if a rate limit may apply to the request.
        admit_form: set for a form upload. It applies the rate limits once the form has named its
            signer, and returns the request with its meter.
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
    put_guard: PutGuard | None = None
    region: str = ""
    trail: DecisionTrail | None = None
    owner_accounts: dict[str, str] = msgspec.field(default_factory=dict)
    version: VersionName | None = None
    read_condition: Callable[[ConditionContext, str], Sequence[str] | None] | None = None
    meter: RequestMeter | None = None
    admit_form: Callable[[S3Request], Awaitable[S3Request]] | None = None


class S3Response(msgspec.Struct):
    """The response of an operation.

    Attributes:
        headers: the headers in order. The application adds the request ID, the date and, for a
            bytes body, the Content-Length.
        body: the whole body or an iterator. For an iterator, the operation must set Content-Length.
            The iterator is always closed (``aclose``).
        deleted: see `RequestReport.deleted`.
        requester_id, key: the requester and key of a form upload, which only the body contains.
    """

    status: int = 200
    headers: list[tuple[str, str]] = msgspec.field(default_factory=list)
    body: Buffer | AsyncIterator[Buffer] = b""
    deleted: Sequence[DeletedKey] = ()
    requester_id: str = ""
    key: str = ""


def xml_response(document: bytes, headers: Iterable[tuple[str, str]] = ()) -> S3Response:
    """Builds a response with an XML body."""
    return S3Response(headers=[("content-type", "application/xml"), *headers], body=document)


Operation = Callable[["S3Request", "ServiceContext"], Awaitable[S3Response]]


@dataclass(frozen=True, slots=True)
class Route:
    """An operation and its properties.

    Attributes:
        name: the S3 operation name, for logs and metrics.
        checksum_covers_body: whether `x-amz-checksum-*` describes the request body instead of the
            object.
        is_long_running: whether keepalive whitespace is sent while the operation runs
            (`rucket.wire.s3.slow_responses`).
    """

    name: str
    run: Operation
    checksum_covers_body: bool = True
    is_long_running: bool = False
