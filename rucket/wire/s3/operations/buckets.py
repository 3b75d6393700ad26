"""CreateBucket, DeleteBucket, HeadBucket, GetBucketLocation and ListBuckets.

Source: S3 API Reference.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from msgspec.structs import replace

from rucket.model.buckets.configurations import Tag, Tagging, TagSet
from rucket.model.errors import AccessDenied, BucketNotEmpty, InvalidArgument
from rucket.model.messages.confirmation_messages import NamedRequest
from rucket.model.names import BUCKET_ARN_PREFIX, REGION_NAME
from rucket.service.authorization.decision import (
    OBJECT_WRITER,
    OWNER_ENFORCED,
    OWNER_PREFERRED,
    authorize_account,
    decide_action,
)
from rucket.service.authorization.required_actions import TAGS_IN_BODY, rules_for
from rucket.service.authorization.visible_buckets import is_visible
from rucket.service.s3 import buckets
from rucket.service.s3.continuation_tokens import make_token, read_token
from rucket.validation.configurations import BUCKET_TAGS_MAX, check_tags
from rucket.wire.s3.objects.object_request import bucket_of
from rucket.wire.s3.objects.permissions import operation_access
from rucket.wire.s3.protocol.access_control import ACL_HEADERS, acl_of_headers
from rucket.wire.s3.protocol.addresses import address_of, arn_header
from rucket.wire.s3.protocol.body import read_small_body
from rucket.wire.s3.protocol.listings import parse_limit
from rucket.wire.s3.protocol.operation import S3Request, S3Response, xml_response
from rucket.wire.s3.protocol.request_conditions import tag_values
from rucket.wire.s3.protocol.setting_requests import serve_change
from rucket.wire.s3.validation.bucket_namespaces import check_namespace
from rucket.wire.xml.reader import CREATE_BUCKET_SIZE_BYTES_MAX, read_create_bucket_configuration
from rucket.wire.xml.writer import write_list_all_my_buckets, write_location_constraint

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.service.context import ServiceContext

_LOCK = "x-amz-bucket-object-lock-enabled"
_OWNERSHIP = "x-amz-object-ownership"
BUCKETS_MAX = 10_000


async def create_bucket(request: S3Request, context: ServiceContext) -> S3Response:
    """Creates a bucket that is owned by the requester."""
    assert request.bucket is not None
    if request.requester.is_anonymous:
        raise AccessDenied
    document = await read_small_body(request.body, CREATE_BUCKET_SIZE_BYTES_MAX)
    configuration = read_create_bucket_configuration(document)
    tags = tuple(Tag(key=key, value=value) for key, value in configuration.tags)
    check_tags(tags, BUCKET_TAGS_MAX)
    headers = request.headers
    if context.settings.api.ignore_acls:
        headers = {name: headers[name] for name in headers.keys() - {*ACL_HEADERS, _OWNERSHIP}}
    acl, ownership = acl_of_headers(headers, context), _ownership(headers)
    _authorize_creation(request, headers, configuration.location_constraint, tags)
    check_namespace(context, request, configuration.location_constraint)
    await buckets.create_bucket(
        context,
        request.requester,
        request.bucket,
        configuration.location_constraint or "",
        acl,
        object_ownership=ownership,
        is_locked=request.headers.get(_LOCK, "").lower() == "true",
        tagging=Tagging(tag_set=TagSet(tag=tags)) if tags else None,
    )
    is_virtual_host = request.raw_path == "/"
    location = address_of(request, context.settings) if is_virtual_host else f"/{request.bucket}"
    return S3Response(headers=[("location", location), arn_header(request.bucket)])


def _authorize_creation(
    request: S3Request, headers: Mapping[str, str], location: str | None, tags: tuple[Tag, ...]
) -> None:
    access = operation_access(request, "CreateBucket").with_values(
        {"s3:LocationConstraint": location or None, **tag_values(tags)}
    )
    arn = f"{BUCKET_ARN_PREFIX}{request.bucket}"
    authorize_account(access, arn)
    parts = {**headers, TAGS_IN_BODY: ""} if tags else headers
    for rule in rules_for("CreateBucket", parts):
        authorize_account(replace(access, action=rule.action), arn)


def _ownership(headers: Mapping[str, str]) -> str:
    """Returns the requested object ownership, or an empty string if the request has none."""
    ownership = headers.get(_OWNERSHIP, "")
    if ownership not in ("", OWNER_ENFORCED, OWNER_PREFERRED, OBJECT_WRITER):
        raise InvalidArgument(ArgumentName=_OWNERSHIP, ArgumentValue=ownership)
    return ownership


async def delete_bucket(request: S3Request, context: ServiceContext) -> S3Response:
    """Removes an empty bucket."""
    assert request.bucket is not None
    owner = request.requester.account_id or "anonymous"
    deletion = NamedRequest("DeleteBucket", owner, (request.bucket,))
    run = partial(_delete_bucket, request, context)
    return await serve_change(context, run, deletion, S3Response(status=204))


async def _delete_bucket(request: S3Request, context: ServiceContext) -> S3Response:
    assert request.bucket is not None
    try:
        await buckets.delete_bucket(
            context, operation_access(request, "DeleteBucket"), request.bucket
        )
    except BucketNotEmpty as error:
        if request.headers.get("x-minio-force-delete") != "true":
            raise
        raise BucketNotEmpty(
            "The bucket is not empty, and Rucket does not support MinIO's forced deletion. Delete "
            "all versions first, for example with `mc rb --force`.",
            BucketName=request.bucket,
        ) from error
    return S3Response(status=204)


async def head_bucket(request: S3Request, context: ServiceContext) -> S3Response:
    """Confirms that the bucket exists. The region header is added to every bucket response."""
    bucket = bucket_of(context, request, "HeadBucket")
    return xml_response(b"", [arn_header(bucket.name)])


async def get_bucket_location(request: S3Request, context: ServiceContext) -> S3Response:
    """Returns the region in which the bucket was created."""
    bucket = bucket_of(context, request, "GetBucketLocation")
    location = buckets.location_constraint_of(context, bucket)
    return xml_response(write_location_constraint(location))


async def list_buckets(request: S3Request, context: ServiceContext) -> S3Response:
    """Lists the requester's buckets in name order.

    Raises:
        InvalidArgument: the region filter is not a valid region name.
    """
    region = request.query.single("bucket-region") or ""
    if region and not REGION_NAME.fullmatch(region):
        raise InvalidArgument(
            f"Argument value {region} is not a valid AWS Region",
            ArgumentName="bucket-region",
            ArgumentValue=region,
        )
    token = request.query.single("continuation-token")
    limit = parse_limit(request.query, "max-buckets", default=BUCKETS_MAX, minimum=1)
    access, arn = operation_access(request, "ListBuckets"), f"{BUCKET_ARN_PREFIX}*"
    is_filtered = (
        context.settings.api.filter_bucket_list
        and not request.requester.is_anonymous
        and not decide_action(access, arn).is_allowed
    )
    if not is_filtered:
        authorize_account(access, arn)
    page = await buckets.list_buckets(
        context,
        request.requester,
        prefix=request.query.single("prefix") or "",
        region=region,
        after=read_token(token) if token else "",
        limit=limit,
        is_visible=lambda bucket: not is_filtered or is_visible(access, bucket),
    )
    if is_filtered and not (page.buckets or token or region or request.query.get("prefix")):
        authorize_account(access, arn)  # As on MinIO, a user without any bucket is refused.
    return xml_response(
        write_list_all_my_buckets(
            request.requester.canonical_id,
            request.requester.display_name,
            page.buckets,
            lambda bucket: buckets.region_of(context, bucket),
            prefix=request.query.single("prefix") or None,
            next_token=None if page.next_after is None else make_token(page.next_after),
        )
    )
