"""The admin API for multi-region replication, under ``/_geo``."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec

from rucket.service.geo import conflicts, override
from rucket.service.geo.comparison import reports
from rucket.service.geo.membership import joining
from rucket.service.geo.requests import bucket_placement, conflict_erasure
from rucket.wire.admin.documents import decode_document, json_response
from rucket.wire.admin.routing import Deferral, RouteTable

if TYPE_CHECKING:
    from starlette.requests import Request
    from starlette.responses import Response

    from rucket.service.context import GatewayContext

routes: Final = RouteTable()


class _Join(msgspec.Struct, forbid_unknown_fields=True):
    dry_run: bool = False


class _Restore(msgspec.Struct, forbid_unknown_fields=True):
    bucket: str
    key: str
    id: str


@routes.add("GET /_geo/status", "admin:GetRegionStatus")
async def _status(context: GatewayContext, request: Request) -> Response:
    from rucket.service.geo import outage  # noqa: PLC0415 -- only regions load it

    asks_peers = request.query_params.get("incoming") == "true"
    return json_response(await outage.view_status(context, asks_peers=asks_peers))


@routes.add("GET /_geo/verify", "admin:GetRegionComparison")
async def _comparison(context: GatewayContext, request: Request) -> Response:
    token = request.query_params.get("token")
    return json_response(reports.view_comparison(context, token))


@routes.add("POST /_geo/verify", "admin:CompareRegions")
async def _verify(context: GatewayContext, request: Request) -> Response:
    payload = decode_document(await request.body() or b"{}", reports.VerifyRequest)
    return json_response({"token": await reports.request_comparison(context, payload)})


@routes.add("POST /_geo/resolve", "admin:ResolveRegionGaps", Deferral.BUCKET_IN_BODY)
async def _resolve(context: GatewayContext, request: Request) -> Response:
    payload = decode_document(await request.body(), reports.ResolveRequest)
    return json_response({"token": await reports.request_resolution(context, payload)})


@routes.add("POST /_geo/join", "admin:JoinRegions")
async def _join(context: GatewayContext, request: Request) -> Response:
    payload = decode_document(await request.body() or b"{}", _Join)
    return json_response(await joining.join(context, is_planned=payload.dry_run))


@routes.add("POST /_geo/serve", "admin:ServeRegion")
async def _serve(context: GatewayContext, request: Request) -> Response:
    payload = decode_document(await request.body() or b"{}", override.ServeRequest)
    return json_response(await override.serve_now(context, payload))


@routes.add("GET /_geo/conflicts", "admin:ListConflicts")
async def _conflicts(context: GatewayContext, request: Request) -> Response:
    parameters = request.query_params
    bucket, after = parameters.get("bucket", ""), parameters.get("after", "")
    return json_response(
        await context.index.offload(conflicts.list_conflicts, context, bucket, after)
    )


@routes.add("GET /_geo/buckets/{name}", "admin:GetBucketPlacement")
@routes.add("PUT /_geo/buckets/{name}", "admin:SetBucketPlacement")
async def _bucket(context: GatewayContext, request: Request) -> Response:
    name = request.path_params["name"]
    if request.method == "PUT":
        payload = decode_document(await request.body(), bucket_placement.PlacementChange)
        return json_response(await bucket_placement.set_bucket_placement(context, name, payload))
    return json_response(bucket_placement.view_placement(context, name))


@routes.add("POST /_geo/conflicts/restore", "admin:RestoreConflict", Deferral.BUCKET_IN_BODY)
async def _restore(context: GatewayContext, request: Request) -> Response:
    payload = decode_document(await request.body(), _Restore)
    await conflicts.restore_conflict(context, payload.bucket, payload.key, payload.id)
    return json_response({})


@routes.add("POST /_geo/conflicts/erase", "admin:EraseConflicts", Deferral.BUCKET_IN_BODY)
async def _erase(context: GatewayContext, request: Request) -> Response:
    payload = decode_document(await request.body(), conflict_erasure.Erasure)
    return json_response(await conflict_erasure.erase_conflicts(context, payload))


@routes.add("POST /_geo/away", "admin:DeclareRegionAway")
async def _away(context: GatewayContext, request: Request) -> Response:
    from rucket.service.geo import absence  # noqa: PLC0415 -- only regions load it

    payload = decode_document(await request.body(), absence.AbsenceChange)
    return json_response(await absence.change_absence(context, payload))
