"""Extracts object attributes from a request's headers and query for the service layer.

All object operations share this module. Headers for unsupported features have already been rejected
(`rucket.wire.s3.protocol.unsupported_headers`). Source: S3 API Reference, PutObject, CopyObject,
CreateMultipartUpload.
"""

from __future__ import annotations

import re
from contextlib import suppress
from typing import TYPE_CHECKING
from urllib.parse import parse_qsl, urlencode

import msgspec

from rucket.model.buckets.configurations import Tag
from rucket.model.encoding.dates import parse_iso8601
from rucket.model.errors import (
    AccessDenied,
    InvalidArgument,
    InvalidStorageClass,
    NoSuchUpload,
    S3Error,
)
from rucket.model.identifiers.version_ids import parse_version_id
from rucket.model.objects.storage_classes import ARCHIVE_CLASSES, DEFAULT_STORAGE_CLASS
from rucket.model.records import Retention
from rucket.service.authorization.acl_modes import ignores_acls
from rucket.service.authorization.decision import Decision, Reason, decide, record
from rucket.service.authorization.earlier_states import may_have_policy
from rucket.service.authorization.required_actions import rules_for
from rucket.service.s3.buckets import authorized_bucket, existing_bucket
from rucket.service.s3.multipart import PART_NUMBER_MAX, UploadName, parse_upload_id
from rucket.service.s3.new_objects import NO_ACL, ObjectDescription, RequestedAcl
from rucket.service.s3.version_lookup import look_up_version
from rucket.service.s3.versions import accessible_metadata
from rucket.state.commands import WriteCondition
from rucket.state.rows import find_bucket, find_completed_upload, find_upload
from rucket.state.versions.object_lock import COMPLIANCE, GOVERNANCE
from rucket.state.versions.object_versions import find_version
from rucket.validation.configurations import OBJECT_TAGS_MAX, check_tags
from rucket.wire.http.headers import collect_content_headers, parse_number
from rucket.wire.s3.objects.permissions import (
    authorize_attribute,
    authorize_headers,
    may_bypass,
    operation_access,
)
from rucket.wire.s3.protocol.access_control import ACL_HEADERS, acl_of_headers
from rucket.wire.s3.protocol.common_headers import COMMON_HEADERS
from rucket.wire.s3.protocol.preconditions import parse_entity_tags
from rucket.wire.s3.protocol.request_conditions import access_of
from rucket.wire.s3.protocol.server_side_encryption import encryption_request_headers
from rucket.wire.s3.protocol.user_metadata import collect_user_metadata

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.model.records import BucketInfo, ObjectMetadata, VersionName
    from rucket.ports.index import Snapshot
    from rucket.service.authorization.decision import Access
    from rucket.service.context import ServiceContext
    from rucket.wire.s3.protocol.operation import S3Request

OBJECT_DOCUMENT_SIZE_BYTES_MAX = 128 * 1024
"""The size limit for tagging and lock documents. They are read before authorization, because policy
conditions can depend on them.
"""

_COUNT_DIGITS_MAX = 9
_ANY_ETAG = "*"
LOCK_MODE = "x-amz-object-lock-mode"
LOCK_UNTIL = "x-amz-object-lock-retain-until-date"
LEGAL_HOLD = "x-amz-object-lock-legal-hold"
_TAG_FIELDS_MAX = 100
REPLICATION_STATUS = "x-amz-replication-status"
"""The response header that reports the replication status.

Another server also sends it as a request header, with the value ``REPLICA``, when it uploads a
replica.
"""

ORIGINAL_VERSION_HEADER = "x-rucket-original"
"""The ID of a replica's original version. It prevents a duplicate when a server resends a
replica.
"""

_VERSION_ID = re.compile("[0-9a-f]{32}")
_UNCONDITIONAL = WriteCondition()


def bucket_in(snapshot: Snapshot, request: S3Request, operation: str) -> BucketInfo:
    """Authorizes the operation and any actions that its headers require, and returns the bucket.

    Raises:
        NoSuchBucket: the bucket does not exist.
        AccessDenied: a required action is not allowed.
    """
    assert request.bucket is not None, "the router must supply a bucket"
    access = operation_access(request, operation)
    bucket = authorized_bucket(snapshot, access, request.bucket)
    if not request.headers.keys() <= COMMON_HEADERS:
        version = requested_version(request) if request.method == "DELETE" else None
        authorize_headers(snapshot, access, bucket, operation, request.headers, version)
    return bucket


def bucket_of(context: ServiceContext, request: S3Request, operation: str) -> BucketInfo:
    """Like `bucket_in`, but opens its own snapshot."""
    return context.index.read(lambda snapshot: bucket_in(snapshot, request, operation))


def prefetch_rows(request: S3Request, snapshot: Snapshot) -> None:
    """Reads the rows that a request will need, for `rucket.service.index_prefetch.prefetch`."""
    bucket = find_bucket(snapshot, request.bucket or "")
    if bucket is None or request.key is None:
        return
    with suppress(S3Error):
        find_version(snapshot, bucket.bucket_id, request.key, requested_version(request))
        upload_id = parse_upload_id(request.query.single("uploadId") or "")
        find_upload(snapshot, bucket.bucket_id, request.key, upload_id)


def with_headers(request: S3Request, headers: Mapping[str, str]) -> S3Request:
    """Returns a copy of the request with additional headers."""
    return msgspec.structs.replace(request, headers={**request.headers, **headers})


def key_of(request: S3Request) -> str:
    """Returns the key of an object-level request."""
    assert request.key is not None, "the router must supply a key"
    return request.key


def describe_object(request: S3Request, context: ServiceContext) -> ObjectDescription:
    """Extracts the attributes of a new object from a request that `bucket_in` has authorized.

    Raises:
        MetadataTooLarge: the user metadata exceeds 2 KiB.
        InvalidStorageClass: the storage class is not available.
        InvalidTag, InvalidArgument, InvalidRequest: the tags, ACL or lock are invalid.
    """
    headers = request.headers
    if headers.keys() <= COMMON_HEADERS:
        return ObjectDescription(content_headers=collect_content_headers(headers))
    return ObjectDescription(
        content_headers=collect_content_headers(headers),
        user_metadata=collect_user_metadata(headers),
        storage_class=requested_storage_class(headers, context) or DEFAULT_STORAGE_CLASS,
        tags=requested_tags(headers),
        acl=_requested_acl(request, context),
        retention=_requested_retention(headers, context),
        legal_hold=_requested_legal_hold(headers),
        is_replica=is_replica_request(headers),
        original=_original_version_id(headers),
    )


def _requested_acl(request: S3Request, context: ServiceContext) -> RequestedAcl:
    """Parses the ACL headers. A bucket that ignores ACLs also accepts invalid headers."""
    if ACL_HEADERS.isdisjoint(request.headers):
        return NO_ACL
    try:
        return acl_of_headers(request.headers, context)
    except S3Error:
        bucket = context.index.read(lambda snapshot: find_bucket(snapshot, request.bucket or ""))
        if bucket is None or not ignores_acls(bucket):
            raise
        return NO_ACL


def _original_version_id(headers: Mapping[str, str]) -> str:
    """Returns the ID of the source version that another Rucket server is replicating."""
    found = headers.get(ORIGINAL_VERSION_HEADER, "")
    if found and _VERSION_ID.fullmatch(found) is None:
        raise InvalidArgument(ArgumentName=ORIGINAL_VERSION_HEADER, ArgumentValue=found)
    return found


def authorize_copied_tags(
    request: S3Request, bucket: BucketInfo, operation: str, tags: Mapping[str, str]
) -> None:
    """Checks that the requester may set the source object's tags on the copy.

    Policies can grant access based on tags, including tags that were copied.

    Raises:
        AccessDenied: a policy forbids the requester to set these tags.
    """
    headers = {"x-amz-tagging": urlencode(tags)}
    for rule in rules_for(operation, headers):
        authorize_attribute(access_of(with_headers(request, headers), rule.action), bucket)


def is_replica_request(headers: Mapping[str, str]) -> bool:
    """Whether the request delivers a replica from another server.

    Such replicas are not replicated further.
    """
    return headers.get(REPLICATION_STATUS, "").upper() == "REPLICA"


def requested_tags(headers: Mapping[str, str]) -> dict[str, str]:
    """Parses the tags in ``x-amz-tagging``, which is encoded like a query string.

    Raises:
        InvalidArgument: the header is malformed.
        InvalidTag: a tag is invalid.
    """
    text = headers.get("x-amz-tagging")
    if not text:
        return {}
    refusal = InvalidArgument(
        "The x-amz-tagging header must be a URL-encoded query string in UTF-8, such as a=1&b=2. "
        "Each tag key must be unique.",
        ArgumentName="x-amz-tagging",
        ArgumentValue=text,
    )
    try:
        pairs = parse_qsl(
            text, keep_blank_values=True, errors="strict", max_num_fields=_TAG_FIELDS_MAX
        )
    except ValueError as error:
        raise refusal from error
    if len(dict(pairs)) < len(pairs) or "," in text:
        raise refusal
    return check_tags([Tag(key=key, value=value) for key, value in pairs], OBJECT_TAGS_MAX)


def _requested_retention(headers: Mapping[str, str], context: ServiceContext) -> Retention | None:
    mode, until = headers.get(LOCK_MODE), headers.get(LOCK_UNTIL)
    if mode is None and until is None:
        return None
    if mode is None or until is None:
        raise InvalidArgument(
            f"{LOCK_UNTIL} and {LOCK_MODE} must both be supplied",
            ArgumentName=LOCK_MODE if mode is None else LOCK_UNTIL,
        )
    if mode not in (GOVERNANCE, COMPLIANCE):
        raise InvalidArgument("Unknown wormMode directive.", ArgumentName=LOCK_MODE)
    until_ms = parse_iso8601(until)
    if until_ms is None or until_ms <= context.clock.wall_ms():
        raise InvalidArgument(
            "The retain-until date must be in the future.",
            ArgumentName=LOCK_UNTIL,
            ArgumentValue=until,
        )
    return Retention(mode, until_ms)


def _requested_legal_hold(headers: Mapping[str, str]) -> bool | None:
    status = headers.get(LEGAL_HOLD)
    if status is None:
        return None
    if status not in ("ON", "OFF"):
        raise InvalidArgument(
            "The legal hold status must be 'ON' or 'OFF'.",
            ArgumentName=LEGAL_HOLD,
            ArgumentValue=status,
        )
    return status == "ON"


def requested_storage_class(headers: Mapping[str, str], context: ServiceContext) -> str | None:
    """Returns the requested storage class, or None if the request has none.

    Raises:
        InvalidStorageClass: the storage class is not available.
    """
    name = headers.get("x-amz-storage-class")
    if not name:
        return None
    if not context.settings.offers_storage_class(name):
        if name in ARCHIVE_CLASSES:
            message = "This storage class is unavailable, because no device is configured for it."
            raise InvalidStorageClass(message, StorageClassRequested=name)
        raise InvalidStorageClass(StorageClassRequested=name)
    return name


def write_condition(headers: Mapping[str, str]) -> WriteCondition:
    """Parses the If-Match and If-None-Match headers of a write."""
    if "if-match" not in headers and "if-none-match" not in headers:
        return _UNCONDITIONAL
    return WriteCondition(
        _entity_tags(headers.get("if-match")), _entity_tags(headers.get("if-none-match"))
    )


def _entity_tags(header: str | None) -> tuple[str, ...]:
    """Parses the ETags in a conditional header and sorts them.

    Sorting makes the resulting write command deterministic. A header that lists no ETags never
    matches.
    """
    if header is None:
        return ()
    tags = parse_entity_tags(header)
    if tags.is_any:
        return (_ANY_ETAG,)
    return tuple(sorted(tags.strong | tags.weak)) or ("",)


def requested_version(request: S3Request) -> VersionName | None:
    """Returns the requested version, or None for the current version.

    Raises:
        InvalidArgument: the version ID is malformed.
    """
    if "versionId" not in request.query:
        return None
    return request.version or parse_version_id(request.query.single("versionId") or "")


async def with_resolved_version(request: S3Request, context: ServiceContext) -> S3Request:
    """Returns a request for which `requested_version` also understands imported version IDs."""
    if request.bucket is not None and request.key is not None and "versionId" in request.query:
        with suppress(S3Error):  # The operation reports a malformed ID.
            text = request.query.single("versionId")
            version = await look_up_version(context, request.bucket, request.key, text)
            return msgspec.structs.replace(request, version=version)
    return request


def existing_object_access(request: S3Request, operation: str) -> Access:
    """Returns the `Access` to authorize for an operation on an existing object."""
    # A requester who may list the object may also learn that it does not exist.
    return operation_access(request, operation, prefix=request.key)


def accessible_version(
    request: S3Request, context: ServiceContext, operation: str
) -> tuple[ObjectMetadata, BucketInfo]:
    """Returns the requested version and its bucket.

    Also authorizes the operation and any actions that the request's headers require.

    Raises:
        NoSuchBucket, NoSuchKey, NoSuchVersion, MethodNotAllowed, AccessDenied: see
            `accessible_metadata`.
    """
    access, version = existing_object_access(request, operation), requested_version(request)
    with context.index.snapshot() as snapshot:
        bucket = existing_bucket(snapshot, request.bucket or "")
        metadata = accessible_metadata(snapshot, access, bucket, version)
        authorize_headers(snapshot, access, bucket, operation, request.headers, version)
    return metadata, bucket


def bypasses_governance(request: S3Request, bucket: BucketInfo, operation: str) -> bool:
    """Whether the requester asks to bypass governance retention and is allowed to."""
    return may_bypass(operation_access(request, operation), bucket, operation, request.headers)


def upload_bucket(snapshot: Snapshot, request: S3Request, operation: str) -> BucketInfo:
    """Authorizes a request for a multipart upload, and returns the bucket.

    The user who started the upload is allowed unless access is explicitly denied.

    Raises:
        NoSuchBucket, AccessDenied: see `bucket_in`.
    """
    try:
        return bucket_in(snapshot, request, operation)
    except AccessDenied:
        bucket = existing_bucket(snapshot, request.bucket or "")
        name = requested_upload(request, bucket)
        upload = find_upload(snapshot, bucket.bucket_id, name.key, name.upload_id)
        if request.requester.is_anonymous or upload is None:
            raise
        access = operation_access(request, operation)
        if decide(access, bucket).reason is not Reason.NOTHING:
            raise
        if upload.initiator_id != request.requester.canonical_id:
            raise
        if request.trail is not None:
            request.trail.clear()
            record(access, bucket, Decision(is_allowed=True, reason=Reason.UPLOAD_INITIATOR))
        return bucket


def bucket_for_upload_write(snapshot: Snapshot, request: S3Request, operation: str) -> BucketInfo:
    """Checks that the requester may continue a multipart upload, and returns the bucket.

    S3 accepts encryption headers only when an upload is created. A policy that requires these
    headers is therefore evaluated against the upload's stored encryption settings.

    Raises:
        NoSuchBucket, AccessDenied: see `bucket_in`.
    """
    try:
        return bucket_in(snapshot, request, operation)
    except AccessDenied:
        bucket = existing_bucket(snapshot, request.bucket or "")
        if not may_have_policy(bucket) and request.requester.is_unrestricted:
            raise
        try:
            name = requested_upload(request, bucket)
        except NoSuchUpload:
            raise AccessDenied from None
        encryption = _encryption_of_upload(snapshot, name)
        effective_request = with_headers(
            request, dict(encryption_request_headers(encryption, request))
        )
        if request.trail is not None:
            request.trail.clear()
        return bucket_in(snapshot, effective_request, operation)


def _encryption_of_upload(snapshot: Snapshot, name: UploadName) -> bytes | None:
    """Returns an upload's encryption record.

    Completed uploads are searched too, because a client may retry its completion request.
    """
    upload = find_upload(snapshot, name.bucket.bucket_id, name.key, name.upload_id)
    if upload is not None:
        return upload.template.encryption
    completed = find_completed_upload(snapshot, name.upload_id)
    return None if completed is None else completed.encryption


def requested_upload(request: S3Request, bucket: BucketInfo) -> UploadName:
    """Identifies the upload that a request refers to.

    Raises:
        NoSuchUpload: the upload ID is malformed.
    """
    upload_id = parse_upload_id(request.query.single("uploadId") or "")
    return UploadName(bucket, key_of(request), upload_id)


def requested_part_number(request: S3Request) -> int:
    """Returns the request's part number.

    Raises:
        InvalidArgument: the value is not a number from 1 to 10,000.
    """
    text = request.query.single("partNumber") or ""
    number = parse_number(text, len("10000"))
    if number is None or not 1 <= number <= PART_NUMBER_MAX:
        raise InvalidArgument(
            "Part number must be an integer between 1 and 10000, inclusive",
            ArgumentName="partNumber",
            ArgumentValue=text,
        )
    return number


def requested_count(request: S3Request, name: str, default: int) -> int:
    """Returns a numeric query parameter, such as ``max-parts``.

    Raises:
        InvalidArgument: the value is not a number.
    """
    text = request.query.single(name)
    if not text:
        return default
    number = parse_number(text, _COUNT_DIGITS_MAX)
    if number is None:
        raise InvalidArgument(
            f"The value of {name} is not an integer, or is out of range.",
            ArgumentName=name,
            ArgumentValue=text,
        )
    return number
