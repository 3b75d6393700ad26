"""The admin API for built-in monitoring: the overview, current problems and history."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, Final

from rucket.model.errors import AccessDenied, OperatingError
from rucket.service.admin.overview import get_overview, unchecked_nodes
from rucket.service.admin.time_series import DEFAULT_RANGE, get_bucket_time_series, get_time_series
from rucket.wire.admin.account_access import is_own_bucket, is_permitted, permitted_bucket
from rucket.wire.admin.documents import json_response
from rucket.wire.admin.routing import Deferral, RouteTable

if TYPE_CHECKING:
    from starlette.requests import Request
    from starlette.responses import Response

    from rucket.service.context import GatewayContext

routes: Final = RouteTable()

PATHS_WITHOUT_QUORUM: Final = frozenset(
    {b"/_admin/v1/overview", b"/_admin/v1/problems", b"/_admin/v1/history", b"/_admin/v1/jobs"}
)
"""The routes that operators need most when the cluster is unavailable."""

_CATCH_UP_S_MAX: Final = 2.0


async def try_to_catch_up(context: GatewayContext) -> None:
    """Waits briefly for the cluster's latest changes, such as a new or revoked permission.

    Without a quorum, the request is authorized against this node's last known state.
    """
    if context.cluster is not None:
        with suppress(OperatingError, TimeoutError):
            await context.tasks.within(_CATCH_UP_S_MAX, context.cluster.read_barrier())


@routes.add("GET /_admin/v1/overview", "admin:GetOverview")
async def _overview(context: GatewayContext, _request: Request) -> Response:
    return json_response(await get_overview(context))


@routes.add("GET /_admin/v1/problems", "admin:ListProblems")
async def _problems(context: GatewayContext, _request: Request) -> Response:
    overview = await get_overview(context)
    return json_response(
        {
            "state": overview.state,
            "problems": overview.problems,
            "notices": overview.notices,
            "unchecked_nodes": unchecked_nodes(overview),
        }
    )


@routes.add("GET /_admin/v1/history", "admin:GetHistory")
async def _history(context: GatewayContext, request: Request) -> Response:
    query = request.query_params
    range_name, node = query.get("range", DEFAULT_RANGE), query.get("node", "")
    return json_response(await get_time_series(context, range_name, node))


@routes.add("GET /_admin/v1/account/buckets/{name}/history", "s3:ListBucket", Deferral.ACCOUNT)
async def _bucket(context: GatewayContext, request: Request) -> Response:
    name = request.path_params["name"]
    bucket = permitted_bucket(context, request, name, "s3:ListBucket")
    if not is_own_bucket(request, bucket):
        raise AccessDenied("Only the account that owns a bucket can see its history.")
    range_name = request.query_params.get("range", DEFAULT_RANGE)
    history = await get_bucket_time_series(context, bucket, range_name)
    if not is_permitted(request, bucket, "s3:ListBucketVersions"):
        history.series["noncurrent_size_bytes"] = [None] * len(history.times)
    return json_response(history)
