"""The admin API for a bucket's MinIO behaviors (`rucket.model.buckets.compatibility`)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec
from msgspec.structs import asdict, replace

from rucket.model.buckets.compatibility import compatibility_of
from rucket.service.admin.bucket_administration import set_compatibility
from rucket.service.s3.buckets import existing_bucket
from rucket.wire.admin.documents import decode_document, json_response
from rucket.wire.admin.routing import RouteTable

if TYPE_CHECKING:
    from starlette.requests import Request
    from starlette.responses import Response

    from rucket.service.context import ServiceContext

routes: Final = RouteTable()


class CompatibilityChange(msgspec.Struct, forbid_unknown_fields=True):
    """The behaviors to change. An omitted field keeps its value."""

    strip_leading_slashes: bool | None = None
    expire_uploads: bool | None = None


@routes.add("GET /_admin/v1/buckets/{name}/compatibility", "admin:GetBucketCompatibility")
@routes.add("PATCH /_admin/v1/buckets/{name}/compatibility", "admin:SetBucketCompatibility")
async def _compatibility(context: ServiceContext, request: Request) -> Response:
    name = request.path_params["name"]
    bucket = context.index.read(lambda snapshot: existing_bucket(snapshot, name))
    behaviors = compatibility_of(bucket)
    if request.method == "PATCH":
        change = asdict(decode_document(await request.body(), CompatibilityChange))
        given = {field: value for field, value in change.items() if value is not None}
        behaviors = replace(behaviors, **given)
        await set_compatibility(context, bucket, behaviors)
    return json_response(asdict(behaviors))
