"""The description of an object in a request, read from headers and query for the service layer.

Shared by the operations on objects. Headers that ask for missing features have been refused before
(`rucket.wire.s3.protocol.unsupported_headers`). Source: S3 API Reference, PutObject, CopyObject,
CreateMultipartUpload.
"""

from __future__ import annotations

import re
from contextlib import suppress
from typing import TYPE_CHECKING
from urllib.parse import parse_qsl, urlencode

import msgspec

from rucket.model.configurations import POLICY, Tag
from rucket.model.dates import parse_iso8601
from rucket.model.errors import AccessDenied, InvalidArgument, InvalidStorageClass, S3Error
from rucket.model.records import Retention
from rucket.model.storage_classes import ARCHIVE_CLASSES, DEFAULT_STORAGE_CLASS
from rucket.model.version_ids import parse_version_id
from rucket.service.authorization.decision import Reason, authorize, decide
from rucket.service.s3.buckets import authorized_bucket, existing_bucket
from rucket.service.s3.multipart import PART_NUMBER_MAX, UploadName, parse_upload_id
from rucket.service.s3.new_objects import ObjectDescription
from rucket.service.s3.versions import accessible_metadata
from rucket.state.commands import WriteCondition
from rucket.state.object_lock import COMPLIANCE, GOVERNANCE
from rucket.state.object_versions import find_version
from rucket.state.rows import find_bucket, find_completed_upload, find_upload
from rucket.wire.http.headers import collect_content_headers, parse_number
from rucket.wire.s3.protocol.access_control import CANNED_HEADER, GRANT_HEADERS, acl_of_headers
from rucket.wire.s3.protocol.common_headers import ORDINARY_HEADERS
from rucket.wire.s3.protocol.preconditions import parse_entity_tags
from rucket.wire.s3.protocol.request_conditions import access_of
from rucket.wire.s3.protocol.server_side_encryption import described_encryption
from rucket.wire.s3.protocol.user_metadata import collect_user_metadata
from rucket.wire.s3.validation.configuration_checks import OBJECT_TAGS_MAX, check_tags

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.model.records import BucketInfo, ObjectMetadata, VersionName
    from rucket.ports.index import Snapshot
    from rucket.service.authorization.decision import Access
    from rucket.service.gateway import Gateway
    from rucket.wire.s3.protocol.operation import S3Request

OBJECT_DOCUMENT_SIZE_BYTES_MAX = 128 * 1024
"""Of tags and locks, which are read before the sender is authorised: policies can have conditions
on them.
"""

_COUNT_DIGITS_MAX = 9
_ANY_ETAG = "*"
LOCK_MODE = "x-amz-object-lock-mode"
LOCK_UNTIL = "x-amz-object-lock-retain-until-date"
LEGAL_HOLD = "x-amz-object-lock-legal-hold"
_TAG_FIELDS_MAX = 100
REPLICATION_STATUS = "x-amz-replication-status"
"""Of answers; and of requests that bring replicas from another server, as ``REPLICA``."""

ORIGINAL = "x-rucket-original"
"""Of a replica, the id of its original: a server that sends it again, not knowing whether it has
arrived, doesn't make a second one.
"""

_VERSION_ID = re.compile("[0-9a-f]{32}")
_ALLOWED_ACTIONS = frozenset(
    {"s3:PutObjectLegalHold", "s3:PutObjectRetention", "s3:ReplicateObject"}
)
_TAGGING_ACTION = "s3:PutObjectTagging"
_DESCRIBING_ACTIONS = {
    "x-amz-tagging": _TAGGING_ACTION,
    **dict.fromkeys((CANNED_HEADER, *GRANT_HEADERS), "s3:PutObjectAcl"),
    LOCK_MODE: "s3:PutObjectRetention",
    LEGAL_HOLD: "s3:PutObjectLegalHold",
    REPLICATION_STATUS: "s3:ReplicateObject",
}
"""By header of a request that makes an object: the further action that it takes."""
_REFUSALS = frozenset({Reason.POLICY_DENIES, Reason.USER_POLICY_DENIES, Reason.USER_HAS_NO_POLICY})
"""The reasons against describing an object that the requester may make."""
_UNCONDITIONAL = WriteCondition()


def bucket_in(snapshot: Snapshot, request: S3Request, action: str) -> BucketInfo:
    """The bucket of the request, in which its sender may do `action`.

    Raises:
        NoSuchBucket: there is none.
        AccessDenied: they may not.
    """
    assert request.bucket is not None, "routing sends no request without a bucket here"
    return authorized_bucket(snapshot, access_of(request, action), request.bucket)


def bucket_of(gateway: Gateway, request: S3Request, action: str) -> BucketInfo:
    """The same, from a snapshot of its own."""
    return gateway.index.read(lambda snapshot: bucket_in(snapshot, request, action))


def read_rows_of(request: S3Request, snapshot: Snapshot) -> None:
    """Reads the rows that a request is about, for `rucket.service.index_prefetch.fetch`."""
    bucket = find_bucket(snapshot, request.bucket or "")
    if bucket is None or request.key is None:
        return
    with suppress(S3Error):
        find_version(snapshot, bucket.bucket_id, request.key, requested_version(request))
        upload_id = parse_upload_id(request.query.single("uploadId") or "")
        find_upload(snapshot, bucket.bucket_id, request.key, upload_id)


def with_headers(request: S3Request, headers: Mapping[str, str]) -> S3Request:
    """The same request with these headers as well."""
    return msgspec.structs.replace(request, headers={**request.headers, **headers})


def key_of(request: S3Request) -> str:
    """The key of a request that has one."""
    assert request.key is not None, "routing sends no request without a key here"
    return request.key


def describe_object(request: S3Request, gateway: Gateway, bucket: BucketInfo) -> ObjectDescription:
    """All that a request says about an object to be, in a bucket where its sender may make one.

    Raises:
        AccessDenied: they may not say this of it.
        MetadataTooLarge: there is more than 2 KiB of metadata.
        InvalidStorageClass: there is no such class here.
        InvalidTag, InvalidArgument, InvalidRequest: tags, ACL or lock aren't any.
    """
    headers = request.headers
    if headers.keys() <= ORDINARY_HEADERS:
        return ObjectDescription(content_headers=collect_content_headers(headers))
    _authorize_description(request, bucket)
    return ObjectDescription(
        content_headers=collect_content_headers(headers),
        user_metadata=collect_user_metadata(headers),
        storage_class=requested_storage_class(headers, gateway) or DEFAULT_STORAGE_CLASS,
        tags=requested_tags(headers),
        acl=acl_of_headers(headers, gateway),
        retention=_requested_retention(headers, gateway),
        legal_hold=_requested_legal_hold(headers),
        is_replica=brings_replica(headers),
        original=_original(headers),
    )


def _original(headers: Mapping[str, str]) -> str:
    """The id of the version that another Rucket replicates here."""
    found = headers.get(ORIGINAL, "")
    if found and _VERSION_ID.fullmatch(found) is None:
        raise InvalidArgument(ArgumentName=ORIGINAL, ArgumentValue=found)
    return found


def _authorize_description(request: S3Request, bucket: BucketInfo) -> None:
    """Permission to make an object includes its tags and ACL, unless the policy denies these, or
    the requester is a user below an account, who may do only what their own policies allow. A lock,
    which binds the bucket's owner, has to be allowed, and so has a replica, which the owner's rules
    pass over.
    """
    requester = request.requester
    is_owner = requester.canonical_id == bucket.owner_id and requester.identity is None
    if is_owner and POLICY not in bucket.configurations:
        return
    for header, action in _DESCRIBING_ACTIONS.items():
        if header in request.headers:
            _authorize_describing(request, bucket, action)


def _authorize_describing(request: S3Request, bucket: BucketInfo, action: str) -> None:
    decision = decide(access_of(request, action), bucket)
    if decision.reason in _REFUSALS or (action in _ALLOWED_ACTIONS and not decision.is_allowed):
        raise AccessDenied


def authorize_copied_tags(request: S3Request, bucket: BucketInfo, tags: Mapping[str, str]) -> None:
    """Returns if a copy may have the tags of its source: they let others in as any tags do.

    Raises:
        AccessDenied: a policy keeps the sender from giving them.
    """
    has_policies = POLICY in bucket.configurations or request.requester.identity is not None
    if tags and has_policies:
        told = with_headers(request, {"x-amz-tagging": urlencode(tags)})
        _authorize_describing(told, bucket, _TAGGING_ACTION)


def brings_replica(headers: Mapping[str, str]) -> bool:
    """Whether another server replicates something here: it isn't replicated again."""
    return headers.get(REPLICATION_STATUS, "").upper() == "REPLICA"


def is_replicated(request: S3Request, bucket: BucketInfo, action: str) -> bool:
    """Whether the change of a request is to be replicated: that of a replica isn't, and has to be
    allowed as `action`.

    Raises:
        AccessDenied: it isn't.
    """
    if not brings_replica(request.headers):
        return True
    authorize(access_of(request, action), bucket)
    return False


def requested_tags(headers: Mapping[str, str]) -> dict[str, str]:
    """The tags in ``x-amz-tagging``, which has the form of a query.

    Raises:
        InvalidArgument: it hasn't.
        InvalidTag: a tag isn't one.
    """
    text = headers.get("x-amz-tagging")
    if not text:
        return {}
    refusal = InvalidArgument(
        "The header 'x-amz-tagging' shall be encoded as UTF-8 then URLEncoded URL query "
        "parameters without tag name duplicates.",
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


def _requested_retention(headers: Mapping[str, str], gateway: Gateway) -> Retention | None:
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
    if until_ms is None or until_ms <= gateway.clock.wall_ms():
        raise InvalidArgument(
            "The retain until date must be in the future!",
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
            "Legal Hold must be either of 'ON' or 'OFF'",
            ArgumentName=LEGAL_HOLD,
            ArgumentValue=status,
        )
    return status == "ON"


def requested_storage_class(headers: Mapping[str, str], gateway: Gateway) -> str | None:
    """The storage class that a request asks for, if it does.

    Raises:
        InvalidStorageClass: there is no such class here.
    """
    name = headers.get("x-amz-storage-class")
    if not name:
        return None
    if not gateway.settings.offers(name):
        if name in ARCHIVE_CLASSES:
            message = "This server has no archive: no device is configured for this storage class."
            raise InvalidStorageClass(message, StorageClassRequested=name)
        raise InvalidStorageClass(StorageClassRequested=name)
    return name


def write_condition(headers: Mapping[str, str]) -> WriteCondition:
    """If-Match and If-None-Match of a write."""
    if "if-match" not in headers and "if-none-match" not in headers:
        return _UNCONDITIONAL
    return WriteCondition(
        _entity_tags(headers.get("if-match")), _entity_tags(headers.get("if-none-match"))
    )


def _entity_tags(header: str | None) -> tuple[str, ...]:
    """Sorted, so that the command's bytes follow from the request; a list of none matches none."""
    if header is None:
        return ()
    tags = parse_entity_tags(header)
    if tags.is_any:
        return (_ANY_ETAG,)
    return tuple(sorted(tags.strong | tags.weak)) or ("",)


def requested_version(request: S3Request) -> VersionName | None:
    """The version that a request names; None for the current one.

    Raises:
        InvalidArgument: no version is ever called so.
    """
    if "versionId" not in request.query:
        return None
    return parse_version_id(request.query.single("versionId") or "")


def reading_access(request: S3Request, action: str) -> Access:
    """The access for reading an object, or a version of it: policies have other names for the
    latter.
    """
    if "versionId" in request.query:
        action = action.replace("Object", "ObjectVersion", 1)
    # A requester who may list the object may know that it isn't there.
    return access_of(request, action, prefix=request.key)


def accessible_version(
    request: S3Request, gateway: Gateway, access: Access
) -> tuple[ObjectMetadata, BucketInfo]:
    """The version that a request is about, and its bucket.

    Raises:
        NoSuchBucket, NoSuchKey, NoSuchVersion, MethodNotAllowed, AccessDenied: as
            `accessible_metadata`.
    """
    version = requested_version(request)
    with gateway.index.snapshot() as snapshot:
        bucket = existing_bucket(snapshot, request.bucket or "")
        return accessible_metadata(snapshot, access, bucket, version), bucket


def bypasses_governance(request: S3Request, bucket: BucketInfo, key: str | None = None) -> bool:
    """Whether the sender means to get past locks in governance mode, and may; `key` is that of
    another object than the request's own.
    """
    if request.headers.get("x-amz-bypass-governance-retention", "").lower() != "true":
        return False
    access = access_of(request, "s3:BypassGovernanceRetention", key=key)
    return decide(access, bucket).is_allowed


def upload_bucket(snapshot: Snapshot, request: S3Request, action: str) -> BucketInfo:
    """The bucket of an upload that the request is about. The user who started the upload needs no
    further permission for it, unless the bucket refuses them.

    Raises:
        NoSuchBucket, AccessDenied: as `bucket_in`.
    """
    try:
        return bucket_in(snapshot, request, action)
    except AccessDenied:
        bucket = existing_bucket(snapshot, request.bucket or "")
        name = requested_upload(request, bucket)
        upload = find_upload(snapshot, bucket.bucket_id, name.key, name.upload_id)
        if request.requester.is_anonymous or upload is None:
            raise
        if decide(access_of(request, action), bucket).reason is not Reason.NOTHING:
            raise
        if upload.initiator_id != request.requester.canonical_id:
            raise
        return bucket


def bucket_of_parts(snapshot: Snapshot, request: S3Request) -> BucketInfo:
    """The bucket of an upload that the sender may go on with. How the object is encrypted was said
    when the upload began, and S3 takes it from no later request: so a policy that wants it said is
    told of the upload's.

    Raises:
        NoSuchBucket, AccessDenied: as `bucket_in`.
    """
    try:
        return bucket_in(snapshot, request, "s3:PutObject")
    except AccessDenied:
        bucket = existing_bucket(snapshot, request.bucket or "")
        if POLICY not in bucket.configurations:
            raise
        record = _encryption_of_upload(snapshot, requested_upload(request, bucket))
        told = with_headers(request, dict(described_encryption(record, request)))
        return bucket_in(snapshot, told, "s3:PutObject")


def _encryption_of_upload(snapshot: Snapshot, name: UploadName) -> bytes | None:
    """The record of an upload, or of one that was completed: that request may be repeated."""
    upload = find_upload(snapshot, name.bucket.bucket_id, name.key, name.upload_id)
    if upload is not None:
        return upload.template.encryption
    completed = find_completed_upload(snapshot, name.upload_id)
    return None if completed is None else completed.encryption


def requested_upload(request: S3Request, bucket: BucketInfo) -> UploadName:
    """The upload that a request is about.

    Raises:
        NoSuchUpload: its id isn't one of ours.
    """
    upload_id = parse_upload_id(request.query.single("uploadId") or "")
    return UploadName(bucket, key_of(request), upload_id)


def requested_part_number(request: S3Request) -> int:
    """The part that a request is about.

    Raises:
        InvalidArgument: it isn't a number from 1 to 10,000.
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
    """A parameter that is a number, as ``max-parts``.

    Raises:
        InvalidArgument: it isn't one.
    """
    text = request.query.single(name)
    if not text:
        return default
    number = parse_number(text, _COUNT_DIGITS_MAX)
    if number is None:
        raise InvalidArgument(
            f"Provided {name} not an integer or within integer range",
            ArgumentName=name,
            ArgumentValue=text,
        )
    return number
