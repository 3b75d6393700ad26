"""The admin API for bucket quotas."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec
from msgspec import UNSET, UnsetType
from starlette.responses import Response

from rucket.model.errors import InvalidArgument
from rucket.service.admin.quotas import get_quota, list_quotas, set_quota
from rucket.wire.admin.documents import decode_document, json_response
from rucket.wire.admin.routing import RouteTable

if TYPE_CHECKING:
    from starlette.requests import Request

    from rucket.service.context import ServiceContext

routes: Final = RouteTable()


class _Limits(msgspec.Struct, forbid_unknown_fields=True):
    """The limits to change. An omitted limit keeps its value, and null removes the limit."""

    max_bytes: int | UnsetType | None = UNSET
    max_objects: int | UnsetType | None = UNSET


@routes.add("GET /_admin/v1/quotas", "admin:ListBucketQuotas")
async def _list(context: ServiceContext, request: Request) -> Response:
    quotas, after = list_quotas(context, request.query_params.get("after", ""))
    return json_response({"quotas": quotas, "next": after})


@routes.add("GET /_admin/v1/buckets/{name}/quota", "admin:GetBucketQuota")
@routes.add("PUT /_admin/v1/buckets/{name}/quota", "admin:SetBucketQuota")
@routes.add("DELETE /_admin/v1/buckets/{name}/quota", "admin:SetBucketQuota")
async def _quota(context: ServiceContext, request: Request) -> Response:
    name = request.path_params["name"]
    if request.method == "DELETE":
        await set_quota(context, name, max_bytes=None, max_objects=None)
        return Response(status_code=204)
    if request.method != "PUT":
        return json_response(get_quota(context, name))
    limits = decode_document(await request.body(), _Limits)
    if limits == _Limits():
        raise InvalidArgument("Specify max_bytes, max_objects or both.")
    view = await set_quota(
        context, name, max_bytes=limits.max_bytes, max_objects=limits.max_objects
    )
    return json_response(view)
