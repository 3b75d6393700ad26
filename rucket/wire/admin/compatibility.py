"""The admin API for a bucket's MinIO behaviors (`rucket.model.buckets.compatibility`)."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

import msgspec
from msgspec.structs import asdict, replace
from starlette.routing import Route

from rucket.model.buckets.compatibility import compatibility_of
from rucket.service.admin.bucket_administration import set_compatibility
from rucket.service.s3.buckets import existing_bucket
from rucket.wire.admin.documents import decode_document, json_response

if TYPE_CHECKING:
    from starlette.requests import Request
    from starlette.responses import Response

    from rucket.service.context import ServiceContext


class CompatibilityChange(msgspec.Struct, forbid_unknown_fields=True):
    """The behaviors to change. An omitted field keeps its value."""

    strip_leading_slashes: bool | None = None
    expire_uploads: bool | None = None


def compatibility_route(context: ServiceContext) -> Route:
    """Returns the route that shows and changes the behaviors."""
    path = "/_admin/v1/buckets/{name}/compatibility"
    return Route(path, partial(_serve, context), methods=["GET", "PATCH"])


async def _serve(context: ServiceContext, request: Request) -> Response:
    name = request.path_params["name"]
    bucket = context.index.read(lambda snapshot: existing_bucket(snapshot, name))
    behaviors = compatibility_of(bucket)
    if request.method == "PATCH":
        change = asdict(decode_document(await request.body(), CompatibilityChange))
        given = {field: value for field, value in change.items() if value is not None}
        behaviors = replace(behaviors, **given)
        await set_compatibility(context, bucket, behaviors)
    return json_response(asdict(behaviors))
