"""The admin API for the limits of users and accounts, and for the listings of all limits."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from msgspec.structs import asdict

from rucket.model.buckets.quotas import QUOTA_SETTING
from rucket.model.buckets.rate_limits import RATE_LIMITS_SETTING
from rucket.service.admin import limits
from rucket.service.admin.quotas import list_quotas
from rucket.service.admin.reached_limits import reached_limits
from rucket.wire.admin.documents import json_response
from rucket.wire.admin.routing import RouteTable
from rucket.wire.admin.setting_routes import for_previous_release, setting_routes

if TYPE_CHECKING:
    from starlette.requests import Request
    from starlette.responses import Response

    from rucket.service.context import GatewayContext, ServiceContext


def _rate_routes(scope: limits.Scope, parent: str) -> RouteTable:
    return setting_routes(
        RATE_LIMITS_SETTING,
        scope.title(),
        parent,
        lambda context, name: for_previous_release(
            asdict(limits.get_rate_limits(context, scope, name))
        ),
        lambda context, name, changes: limits.change_rate_limits(context, scope, name, changes),
    )


routes: Final = RouteTable(
    [
        *_rate_routes("user", "users/{name}"),
        *_rate_routes("user", "accounts/{name}/users/{user}"),
        *_rate_routes("account", "accounts/{name}"),
        *setting_routes(
            QUOTA_SETTING,
            "Account",
            "accounts/{name}",
            lambda context, name: for_previous_release(
                asdict(limits.get_account_quota(context, name))
            ),
            limits.change_account_quota,
        ),
    ]
)


@routes.add("GET /_admin/v1/rate-limits", "admin:ListRateLimits")
async def _list_rates(context: ServiceContext, request: Request) -> Response:
    views, after = limits.list_rate_limits(context, request.query_params.get("after", ""))
    return json_response({"rate_limits": views, "next": after})


@routes.add("GET /_admin/v1/reached-limits", "admin:ListReachedLimits")
async def _reached(context: GatewayContext, _request: Request) -> Response:
    return json_response(await reached_limits(context))


@routes.add("GET /_admin/v1/quotas", "admin:ListBucketQuotas")
async def _list_bucket_quotas(context: ServiceContext, request: Request) -> Response:
    views, after = list_quotas(context, request.query_params.get("after", ""))
    return json_response({"quotas": views, "next": after})


@routes.add("GET /_admin/v1/account-quotas", "admin:ListAccountQuotas")
async def _list_account_quotas(context: ServiceContext, request: Request) -> Response:
    views, after = limits.list_account_quotas(context, request.query_params.get("after", ""))
    return json_response({"quotas": views, "next": after})
