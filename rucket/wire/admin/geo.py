"""The admin API for multi-region replication, under ``/_geo``."""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec
from starlette.routing import Route

from rucket.service.geo import conflicts
from rucket.service.geo.comparison import reports
from rucket.service.geo.membership import joining
from rucket.service.geo.progress import status
from rucket.service.geo.requests import bucket_placement
from rucket.wire.admin.documents import decode_document, json_response

if TYPE_CHECKING:
    from starlette.requests import Request
    from starlette.responses import Response

    from rucket.service.context import GatewayContext


class _Join(msgspec.Struct, forbid_unknown_fields=True):
    dry_run: bool = False


class _Restore(msgspec.Struct, forbid_unknown_fields=True):
    bucket: str
    key: str
    id: str


class GeoAdmin:
    """The handlers for the ``/_geo`` routes."""

    def __init__(self, context: GatewayContext) -> None:
        self._context = context

    def routes(self) -> list[Route]:
        """Returns the ``/_geo`` routes."""
        return [
            Route("/_geo/status", self._status, methods=["GET"]),
            Route("/_geo/verify", self._comparison, methods=["GET"]),
            Route("/_geo/verify", self._verify, methods=["POST"]),
            Route("/_geo/resolve", self._resolve, methods=["POST"]),
            Route("/_geo/join", self._join, methods=["POST"]),
            Route("/_geo/conflicts", self._conflicts, methods=["GET"]),
            Route("/_geo/conflicts/restore", self._restore, methods=["POST"]),
            Route("/_geo/buckets/{name}", self._bucket, methods=["GET", "PUT"]),
        ]

    async def _status(self, _request: Request) -> Response:
        return json_response(await status.view_regions(self._context))

    async def _comparison(self, request: Request) -> Response:
        token = request.query_params.get("token")
        return json_response(reports.view_comparison(self._context, token))

    async def _verify(self, request: Request) -> Response:
        payload = decode_document(await request.body() or b"{}", reports.VerifyRequest)
        return json_response({"token": await reports.request_comparison(self._context, payload)})

    async def _resolve(self, request: Request) -> Response:
        payload = decode_document(await request.body(), reports.ResolveRequest)
        return json_response({"token": await reports.request_resolution(self._context, payload)})

    async def _join(self, request: Request) -> Response:
        payload = decode_document(await request.body() or b"{}", _Join)
        return json_response(await joining.join(self._context, is_planned=payload.dry_run))

    async def _conflicts(self, request: Request) -> Response:
        parameters = request.query_params
        bucket, after = parameters.get("bucket", ""), parameters.get("after", "")
        return json_response(
            await self._context.index.offload(
                conflicts.list_conflicts, self._context, bucket, after
            )
        )

    async def _bucket(self, request: Request) -> Response:
        name = request.path_params["name"]
        if request.method == "PUT":
            payload = decode_document(await request.body(), bucket_placement.PlacementChange)
            await bucket_placement.set_bucket_placement(self._context, name, payload)
        return json_response(bucket_placement.view_placement(self._context, name))

    async def _restore(self, request: Request) -> Response:
        payload = decode_document(await request.body(), _Restore)
        await conflicts.restore_conflict(self._context, payload.bucket, payload.key, payload.id)
        return json_response({})
