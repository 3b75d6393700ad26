"""Authorizes a rewrite like the standard requests that would have the same effect."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final
from urllib.parse import urlencode

import msgspec

from rucket.policy.access_control_list import canned_acl, stored_acl
from rucket.service.authorization.decision import OWNER_ENFORCED, object_ownership
from rucket.service.s3.buckets import existing_bucket
from rucket.service.s3.new_objects import check_public_acl
from rucket.service.s3.rewriting import Rewrite, active_retention
from rucket.service.s3.versions import accessible_object
from rucket.wire.http.headers import REDIRECT_LOCATION
from rucket.wire.http.request_target import QueryParameters
from rucket.wire.http.timestamps import format_iso8601
from rucket.wire.s3.objects.object_request import (
    LEGAL_HOLD,
    LOCK_MODE,
    LOCK_UNTIL,
    bucket_in,
    existing_object_access,
    requested_version,
)
from rucket.wire.s3.protocol.access_control import CANNED_HEADER, GRANT_HEADERS
from rucket.wire.s3.protocol.server_side_encryption import (
    check_existing_encryption,
    encryption_request_headers,
)

if TYPE_CHECKING:
    from rucket.model.records import BucketInfo, ObjectMetadata
    from rucket.policy.access_control_list import AccessControlList
    from rucket.ports.index import Snapshot
    from rucket.wire.s3.protocol.operation import S3Request

_CANNED_ACLS: Final = (
    *("private", "public-read", "public-read-write", "authenticated-read"),
    *("bucket-owner-read", "bucket-owner-full-control"),
)


def implied_request(
    request: S3Request, method: str, bucket: str, key: str, version_id: str | None = None
) -> S3Request:
    """Returns the plain object request that policies see for one part of a larger operation."""
    pairs = [it for it in request.query.pairs if it[0].startswith(("X-Amz-", "AWSAccessKeyId"))]
    if version_id is not None:
        pairs.append(("versionId", version_id))
    headers = {name: value for name, value in request.headers.items() if not _is_attribute(name)}
    query = QueryParameters(tuple(pairs))
    return msgspec.structs.replace(
        request, method=method, bucket=bucket, key=key, query=query, headers=headers
    )


def readable_source(snapshot: Snapshot, request: S3Request) -> Rewrite:
    """Looks up the source and authorizes reading it."""
    bucket = existing_bucket(snapshot, request.bucket or "")
    access, version = existing_object_access(request, "GetObject"), requested_version(request)
    return Rewrite(bucket, *accessible_object(snapshot, access, bucket, version))


def authorize_write(
    snapshot: Snapshot,
    request: S3Request,
    bucket: BucketInfo,
    metadata: ObjectMetadata,
    implied_headers: dict[str, str] | None = None,
) -> None:
    """Checks a new version against the policies and the bucket's ACL and SSE-C restrictions."""
    acl = None
    if metadata.acl is not None and object_ownership(bucket) != OWNER_ENFORCED:
        acl = stored_acl(metadata.acl, metadata.owner_id)
    # The request's own attribute headers have no effect, so they must not satisfy a policy.
    non_attribute_headers = {
        name: value for name, value in request.headers.items() if not _is_attribute(name)
    }
    headers = (
        non_attribute_headers | _attribute_headers(metadata, request) | (implied_headers or {})
    )
    if acl is not None:
        headers |= _acl_headers(acl, metadata.owner_id, bucket)
    bucket_in(snapshot, msgspec.structs.replace(request, headers=headers), "CopyObject")
    check_existing_encryption(bucket, metadata.encryption)
    if acl is not None:
        check_public_acl(bucket, acl)


def _is_attribute(name: str) -> bool:
    signing = {"x-amz-date", "x-amz-content-sha256", "x-amz-security-token"}
    return name.startswith(("x-amz-", "if-")) and name not in signing


def _attribute_headers(source: ObjectMetadata, request: S3Request) -> dict[str, str]:
    """Returns the headers that a client would send to set this version's attributes."""
    headers = dict(encryption_request_headers(source.encryption, request))
    headers["x-amz-storage-class"] = source.storage_class
    if REDIRECT_LOCATION in source.content_headers:
        headers[REDIRECT_LOCATION] = source.content_headers[REDIRECT_LOCATION]
    if source.tags:
        headers["x-amz-tagging"] = urlencode(source.tags)
    if (retention := active_retention(source, request.received_ms)) is not None:
        headers[LOCK_MODE] = retention.mode
        headers[LOCK_UNTIL] = format_iso8601(retention.retain_until_ms)
    if source.legal_hold:
        headers[LEGAL_HOLD] = "ON"
    return headers


def _acl_headers(acl: AccessControlList, owner_id: str, bucket: BucketInfo) -> dict[str, str]:
    """Returns the headers that a client would send to set this ACL on a version."""
    for name in _CANNED_ACLS:
        if acl == canned_acl(name, owner_id, bucket.owner_id):
            return {CANNED_HEADER: name}
    headers = {
        name: ", ".join(
            f'uri="{grant.group}"' if grant.group else f'id="{grant.grantee_id}"'
            for grant in acl.grants
            if grant.permission == permission
        )
        for name, permission in GRANT_HEADERS.items()
    }
    return {name: value for name, value in headers.items() if value}
