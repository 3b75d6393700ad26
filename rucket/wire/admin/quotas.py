"""The admin API for bucket quotas."""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec
from msgspec import UNSET, UnsetType
from starlette.responses import Response
from starlette.routing import Route

from rucket.model.errors import InvalidArgument
from rucket.service.admin.quotas import get_quota, list_quotas, set_quota
from rucket.wire.admin.documents import decode_document, json_response

if TYPE_CHECKING:
    from starlette.requests import Request

    from rucket.service.context import ServiceContext


class _Limits(msgspec.Struct, forbid_unknown_fields=True):
    """The limits to change. An omitted limit keeps its value, and null removes the limit."""

    max_bytes: int | UnsetType | None = UNSET
    max_objects: int | UnsetType | None = UNSET


class QuotaAdmin:
    """Serves the routes that list, show, set and remove quotas."""

    def __init__(self, context: ServiceContext) -> None:
        self._context = context

    def routes(self) -> list[Route]:
        """Returns the routes of this part of the admin API."""
        return [
            Route("/_admin/v1/quotas", self._list, methods=["GET"]),
            Route("/_admin/v1/buckets/{name}/quota", self._quota, methods=["GET", "PUT", "DELETE"]),
        ]

    async def _list(self, request: Request) -> Response:
        quotas, after = list_quotas(self._context, request.query_params.get("after", ""))
        return json_response({"quotas": quotas, "next": after})

    async def _quota(self, request: Request) -> Response:
        name = request.path_params["name"]
        if request.method == "DELETE":
            await set_quota(self._context, name, max_bytes=None, max_objects=None)
            return Response(status_code=204)
        if request.method != "PUT":
            return json_response(get_quota(self._context, name))
        limits = decode_document(await request.body(), _Limits)
        if limits == _Limits():
            raise InvalidArgument("Specify max_bytes, max_objects or both.")
        old = get_quota(self._context, name)
        view = await set_quota(
            self._context,
            name,
            max_bytes=old.max_bytes if limits.max_bytes is UNSET else limits.max_bytes,
            max_objects=old.max_objects if limits.max_objects is UNSET else limits.max_objects,
        )
        return json_response(view)
