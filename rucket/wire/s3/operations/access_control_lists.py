"""The S3 operations that get and set ACLs.

Source: S3 API Reference, "GetBucketAcl", "PutBucketAcl", "GetObjectAcl", "PutObjectAcl".
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.buckets.configurations import ACL
from rucket.model.errors import InvalidRequest
from rucket.policy.access_control_list import stored_acl
from rucket.service.authorization.acl_modes import ignores_acls
from rucket.service.s3 import buckets
from rucket.service.s3.new_objects import make_acl
from rucket.service.s3.setting_rules import retry_if_overtaken
from rucket.service.s3.versions import change_object
from rucket.state.access.access_effects import grants_to_others
from rucket.state.commands import ObjectChanges
from rucket.wire.s3.objects.object_request import (
    accessible_version,
    bucket_of,
    key_of,
    requested_version,
)
from rucket.wire.s3.protocol.access_control import (
    ACL_SIZE_BYTES_MAX,
    acl_of_document,
    acl_of_headers,
    write_acl,
)
from rucket.wire.s3.protocol.body import read_small_body
from rucket.wire.s3.protocol.operation import S3Request, S3Response, xml_response

if TYPE_CHECKING:
    from rucket.model.records import BucketInfo
    from rucket.service.context import ServiceContext
    from rucket.service.s3.new_objects import RequestedAcl


async def get_bucket_acl(request: S3Request, context: ServiceContext) -> S3Response:
    """Returns the ACL of a bucket."""
    bucket = bucket_of(context, request, "GetBucketAcl")
    return _acl_response(context, bucket, bucket.owner_id, bucket.configurations.get(ACL))


async def put_bucket_acl(request: S3Request, context: ServiceContext) -> S3Response:
    """Replaces the ACL of a bucket."""
    bucket = bucket_of(context, request, "PutBucketAcl")
    requested = await _requested_acl(request, context, bucket.owner_id)

    async def store() -> None:
        bucket = bucket_of(context, request, "PutBucketAcl")
        document = make_acl(bucket, bucket.owner_id, requested)
        await buckets.put_configuration(context, bucket, ACL, document)

    await retry_if_overtaken(store)
    return S3Response()


async def get_object_acl(request: S3Request, context: ServiceContext) -> S3Response:
    """Returns the ACL of an object version."""
    metadata, bucket = await context.index.resolve(
        accessible_version, request, context, "GetObjectAcl"
    )
    return _acl_response(context, bucket, metadata.owner_id, metadata.acl)


async def put_object_acl(request: S3Request, context: ServiceContext) -> S3Response:
    """Replaces the ACL of an object version."""
    metadata, bucket = await context.index.resolve(
        accessible_version, request, context, "PutObjectAcl"
    )
    owner_id = bucket.owner_id if ignores_acls(bucket) else metadata.owner_id
    requested = await _requested_acl(request, context, owner_id)
    acl = make_acl(bucket, owner_id, requested)
    # A single region has nothing to undo, and its clients expect an event for every request.
    is_repeated = bool(context.settings.other_regions) and acl == metadata.acl
    if acl is not None and not (is_repeated and grants_to_others(acl, metadata.owner_id)):
        changes = ObjectChanges(acl=acl)
        await change_object(context, bucket, key_of(request), requested_version(request), changes)
    return S3Response()


def _acl_response(
    context: ServiceContext, bucket: BucketInfo, owner_id: str, stored: bytes | None
) -> S3Response:
    if ignores_acls(bucket):
        # A converted bucket still stores the earlier owners and ACLs, which have no effect.
        owner_id, stored = bucket.owner_id, None
    return xml_response(write_acl(context, owner_id, stored_acl(stored, owner_id)))


async def _requested_acl(
    request: S3Request, context: ServiceContext, owner_id: str
) -> RequestedAcl:
    """Parses the ACL from either the headers or the body. A request must use exactly one of
    them.
    """
    requested = acl_of_headers(request.headers, context)
    document = await read_small_body(request.body, ACL_SIZE_BYTES_MAX)
    if requested and document:
        raise InvalidRequest(
            "Specify the ACL either in the request headers or in the body, but not in both."
        )
    return requested or acl_of_document(document, context, owner_id)
