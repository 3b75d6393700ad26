"""ListObjects (version 1) and ListObjectsV2. Source: S3 API Reference."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.errors import InvalidArgument
from rucket.service.s3 import listing
from rucket.service.s3.continuation_tokens import make_token, read_token
from rucket.wire.s3.objects.listed_metadata import object_elements, wants_metadata
from rucket.wire.s3.objects.object_request import bucket_of
from rucket.wire.s3.objects.permissions import may_see_owners
from rucket.wire.s3.protocol.listings import (
    owners_of,
    parse_limit,
    parse_url_encoding,
    restore_elements,
)
from rucket.wire.s3.protocol.operation import S3Request, S3Response, xml_response
from rucket.wire.xml.writer import write_list_bucket, write_list_bucket_v2

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.model.records import BucketInfo
    from rucket.service.context import ServiceContext


async def list_objects(request: S3Request, context: ServiceContext) -> S3Response:
    """Returns a page of the objects in a bucket."""
    bucket = bucket_of(context, request, "ListObjects")
    query = _query(request, bucket, request.query.single("marker") or "")
    url_encoded = parse_url_encoding(request.query)
    page = await listing.list_objects(context, query)
    owners = _owners(request, context, page)
    optional = await _optional_elements(request, context, bucket, page)
    return xml_response(
        write_list_bucket(bucket.name, query, page, owners, optional, url_encoded=url_encoded)
    )


async def list_objects_v2(request: S3Request, context: ServiceContext) -> S3Response:
    """Returns a page of the objects in a bucket.

    A continuation token takes precedence over `start-after`, and both are echoed. An empty token is
    rejected, because a client loop that sends it would restart the listing forever.
    """
    bucket = bucket_of(context, request, "ListObjectsV2")
    parameters = request.query
    if parameters.single("list-type") != "2":
        raise InvalidArgument(
            "Invalid List Type specified in Request",
            ArgumentName="list-type",
            ArgumentValue=parameters.single("list-type") or "",
        )
    token = parameters.single("continuation-token")
    start_after = parameters.single("start-after")
    after = (start_after or "") if token is None else read_token(token)
    query = _query(request, bucket, after)
    url_encoded = parse_url_encoding(parameters)
    page = await listing.list_objects(context, query)
    with_owner = (parameters.single("fetch-owner") or "").lower() == "true"
    with_owner = with_owner and may_see_owners(request, bucket, (key for key, _ in page.objects))
    return xml_response(
        write_list_bucket_v2(
            bucket.name,
            query,
            page,
            _owners(request, context, page) if with_owner else {},
            await _optional_elements(request, context, bucket, page),
            url_encoded=url_encoded,
            token=token,
            next_token=None if page.next_after is None else make_token(page.next_after),
            start_after=start_after,
        )
    )


async def _optional_elements(
    request: S3Request, context: ServiceContext, bucket: BucketInfo, page: listing.ObjectPage
) -> Mapping[str, str]:
    """Returns the restore status and the metadata by key, if the client has requested them."""
    restores = await context.index.resolve(
        restore_elements, request, context, bucket.bucket_id, page.objects
    )
    if not wants_metadata(request):
        return restores
    elements = await object_elements(request, context, bucket, [key for key, _ in page.objects])
    return {key: restores.get(key, "") + text for key, text in elements.items()}


def _query(request: S3Request, bucket: BucketInfo, after: str) -> listing.ListingQuery:
    return listing.ListingQuery(
        bucket_id=bucket.bucket_id,
        prefix=request.query.single("prefix") or "",
        delimiter=request.query.single("delimiter") or "",
        after=after,
        limit=parse_limit(request.query),
    )


def _owners(
    request: S3Request, context: ServiceContext, page: listing.ObjectPage
) -> dict[str, str]:
    ids = {summary.owner_id for _, summary in page.objects}
    return owners_of(context, request.requester, ids)
