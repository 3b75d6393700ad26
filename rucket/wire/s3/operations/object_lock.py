"""The S3 operations that get and set an object's retention and legal hold.

Source: S3 API Reference, "GetObjectRetention", "PutObjectRetention", "GetObjectLegalHold",
"PutObjectLegalHold".
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Literal

from rucket.model.buckets.configurations import OBJECT_LOCK, Configuration
from rucket.model.encoding.dates import parse_iso8601
from rucket.model.errors import (
    InvalidArgument,
    InvalidRequest,
    MalformedXML,
    NoSuchObjectLockConfiguration,
    S3Error,
)
from rucket.model.records import Retention
from rucket.service.s3.versions import change_object
from rucket.state.commands import ObjectChanges
from rucket.state.versions.lock_history import retention_at
from rucket.wire.http.timestamps import format_exact_iso8601
from rucket.wire.s3.objects.object_request import (
    LEGAL_HOLD,
    LOCK_MODE,
    LOCK_UNTIL,
    OBJECT_DOCUMENT_SIZE_BYTES_MAX,
    accessible_version,
    bypasses_governance,
    is_replica_request,
    key_of,
    requested_version,
    with_headers,
)
from rucket.wire.s3.protocol.body import read_small_body
from rucket.wire.s3.protocol.operation import S3Request, S3Response, xml_response
from rucket.wire.xml.configurations import read_configuration, write_configuration

if TYPE_CHECKING:
    from rucket.model.records import BucketInfo, ObjectMetadata
    from rucket.service.context import ServiceContext


class _Retention(Configuration, frozen=True):
    mode: Literal["GOVERNANCE", "COMPLIANCE"] | None = None
    retain_until_date: str | None = None


class _LegalHold(Configuration, frozen=True):
    status: Literal["ON", "OFF"]


async def get_object_retention(request: S3Request, context: ServiceContext) -> S3Response:
    """Returns the retention of a version."""
    metadata, _ = await context.index.resolve(_find, request, context, "GetObjectRetention")
    retention = retention_at(metadata, context.clock.wall_ms())
    if retention is None:
        raise NoSuchObjectLockConfiguration
    found = _Retention(
        mode="GOVERNANCE" if retention.mode == "GOVERNANCE" else "COMPLIANCE",
        retain_until_date=format_exact_iso8601(retention.retain_until_ms),
    )
    return xml_response(write_configuration(found, "Retention"))


async def put_object_retention(request: S3Request, context: ServiceContext) -> S3Response:
    """Sets the retention of a version. A document without a mode removes the retention."""
    document = await read_small_body(request.body, OBJECT_DOCUMENT_SIZE_BYTES_MAX)
    _, bucket = await context.index.resolve(
        _find, _with_retention(request, document), context, "PutObjectRetention"
    )
    requested = read_configuration(document, "Retention", _Retention)
    if (requested.mode is None) != (requested.retain_until_date is None):
        raise MalformedXML
    until_ms = parse_iso8601(requested.retain_until_date or "1970-01-01")
    if until_ms is None:
        raise MalformedXML
    if requested.mode is not None and until_ms <= context.clock.wall_ms():
        raise InvalidArgument(
            "The retain-until date must be in the future.",
            ArgumentName="RetainUntilDate",
            ArgumentValue=requested.retain_until_date or "",
        )
    await change_object(
        context,
        bucket,
        key_of(request),
        requested_version(request),
        ObjectChanges(retention=Retention(requested.mode or "", until_ms)),
        bypasses_governance=bypasses_governance(request, bucket, "PutObjectRetention"),
        is_replicated=not is_replica_request(request.headers),
    )
    return S3Response()


async def get_object_legal_hold(request: S3Request, context: ServiceContext) -> S3Response:
    """Returns the legal hold status of a version."""
    metadata, _ = await context.index.resolve(_find, request, context, "GetObjectLegalHold")
    if not metadata.legal_hold and not metadata.had_legal_hold:
        raise NoSuchObjectLockConfiguration
    found = _LegalHold(status="ON" if metadata.legal_hold else "OFF")
    return xml_response(write_configuration(found, "LegalHold"))


async def put_object_legal_hold(request: S3Request, context: ServiceContext) -> S3Response:
    """Places or releases a legal hold on a version."""
    document = await read_small_body(request.body, OBJECT_DOCUMENT_SIZE_BYTES_MAX)
    _, bucket = await context.index.resolve(
        _find, _with_legal_hold(request, document), context, "PutObjectLegalHold"
    )
    requested = read_configuration(document, "LegalHold", _LegalHold)
    changes = ObjectChanges(legal_hold=requested.status == "ON")
    key, version = key_of(request), requested_version(request)
    should_replicate = not is_replica_request(request.headers)
    await change_object(context, bucket, key, version, changes, is_replicated=should_replicate)
    return S3Response()


def _with_retention(request: S3Request, document: bytes) -> S3Request:
    """Copies the retention from the body into headers, so that policy conditions can test it.

    Parse errors are deferred, so that only an authorized requester sees them.
    """
    try:
        requested = read_configuration(document, "Retention", _Retention)
    except S3Error:
        return request
    headers = {LOCK_MODE: requested.mode, LOCK_UNTIL: requested.retain_until_date}
    return with_headers(request, {name: value for name, value in headers.items() if value})


def _with_legal_hold(request: S3Request, document: bytes) -> S3Request:
    try:
        requested = read_configuration(document, "LegalHold", _LegalHold)
    except S3Error:
        return request
    return with_headers(request, {LEGAL_HOLD: requested.status})


def _find(
    request: S3Request, context: ServiceContext, operation: str
) -> tuple[ObjectMetadata, BucketInfo]:
    metadata, bucket = accessible_version(request, context, operation)
    if OBJECT_LOCK not in bucket.configurations:
        raise InvalidRequest("Bucket is missing Object Lock Configuration")
    return metadata, bucket
