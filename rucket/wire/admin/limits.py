"""The admin API for rate limits, the quotas of accounts, and the compression of buckets."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

import msgspec
from msgspec import UNSET, UnsetType
from msgspec.structs import asdict
from starlette.responses import Response

from rucket.model.buckets.compression import COMPRESSION, BucketCompression, compression_of
from rucket.model.errors import InvalidArgument
from rucket.model.invalid_field import InvalidField
from rucket.service.admin import limits
from rucket.service.admin.reached_limits import reached_limits
from rucket.service.s3.buckets import existing_bucket
from rucket.validation.limits import read_compression
from rucket.wire.admin.documents import decode_document, json_response
from rucket.wire.admin.routing import RouteTable

if TYPE_CHECKING:
    from collections.abc import Callable

    from starlette.requests import Request

    from rucket.model.records import BucketInfo
    from rucket.service.context import GatewayContext, ServiceContext
    from rucket.wire.admin.routing import Handler

routes: Final = RouteTable()


class RateChange(msgspec.Struct, forbid_unknown_fields=True):
    """The rates to change. An omitted rate keeps its value, and null removes the limit."""

    read_requests_per_s: int | UnsetType | None = UNSET
    write_requests_per_s: int | UnsetType | None = UNSET
    read_bytes_per_s: int | UnsetType | None = UNSET
    write_bytes_per_s: int | UnsetType | None = UNSET


class QuotaChange(msgspec.Struct, forbid_unknown_fields=True):
    """The limits to change. An omitted limit keeps its value, and null removes the limit."""

    max_bytes: int | UnsetType | None = UNSET
    max_objects: int | UnsetType | None = UNSET


class CompressionChange(msgspec.Struct, forbid_unknown_fields=True):
    """The choices to change. An omitted choice keeps its value, and null resets the choice."""

    algorithm: str | UnsetType | None = UNSET
    compress_encrypted: bool | UnsetType | None = UNSET


def _setting(path: str, name: str) -> Callable[[Handler], Handler]:
    """Returns a decorator that declares the routes which show, change and remove a setting."""

    def declare(handler: Handler) -> Handler:
        for method, verb in (("GET", "Get"), ("PUT", "Set"), ("DELETE", "Set")):
            routes.add(f"{method} /_admin/v1/{path}", f"admin:{verb}{name}")(handler)
        return handler

    return declare


async def _changes(request: Request, kind: type[msgspec.Struct]) -> dict[str, Any]:
    """Returns the fields that a PUT sets, or None for every field of a DELETE."""
    if request.method == "DELETE":
        return dict.fromkeys(kind.__struct_fields__)
    fields = asdict(decode_document(await request.body(), kind))
    if changes := {name: value for name, value in fields.items() if value is not UNSET}:
        return changes
    raise InvalidArgument(f"Specify at least one of {', '.join(fields)}.")


def _respond(request: Request, view: dict[str, Any]) -> Response:
    if request.method == "DELETE":
        return Response(status_code=204)
    # The command line of release 0.7.0 requires this field.
    return json_response({**view, "outdated_regions": []})


@routes.add("GET /_admin/v1/rate-limits", "admin:ListRateLimits")
async def _list_rates(context: ServiceContext, request: Request) -> Response:
    views, after = limits.list_rate_limits(context, request.query_params.get("after", ""))
    return json_response({"rate_limits": views, "next": after})


@routes.add("GET /_admin/v1/reached-limits", "admin:ListReachedLimits")
async def _reached(context: GatewayContext, _request: Request) -> Response:
    return json_response(await reached_limits(context))


async def _rates(
    context: ServiceContext, request: Request, scope: limits.Scope, name: str
) -> Response:
    if request.method == "GET":
        view = limits.get_rate_limits(context, scope, name)
    else:
        changes = await _changes(request, RateChange)
        view = await limits.change_rate_limits(context, scope, name, changes)
    return _respond(request, asdict(view))


@_setting("buckets/{name}/rate-limits", "BucketRateLimits")
async def _bucket_rates(context: ServiceContext, request: Request) -> Response:
    return await _rates(context, request, "bucket", request.path_params["name"])


@_setting("users/{name}/rate-limits", "UserRateLimits")
async def _user_rates(context: ServiceContext, request: Request) -> Response:
    return await _rates(context, request, "user", request.path_params["name"])


@_setting("accounts/{name}/users/{user}/rate-limits", "UserRateLimits")
async def _iam_user_rates(context: ServiceContext, request: Request) -> Response:
    return await _rates(context, request, "user", "{name}/{user}".format(**request.path_params))


@_setting("accounts/{name}/rate-limits", "AccountRateLimits")
async def _account_rates(context: ServiceContext, request: Request) -> Response:
    return await _rates(context, request, "account", request.path_params["name"])


@routes.add("GET /_admin/v1/account-quotas", "admin:ListAccountQuotas")
async def _list_quotas(context: ServiceContext, request: Request) -> Response:
    views, after = limits.list_account_quotas(context, request.query_params.get("after", ""))
    return json_response({"quotas": views, "next": after})


@_setting("accounts/{name}/quota", "AccountQuota")
async def _account_quota(context: ServiceContext, request: Request) -> Response:
    name = request.path_params["name"]
    if request.method == "GET":
        view = limits.get_account_quota(context, name)
    else:
        changes = await _changes(request, QuotaChange)
        view = await limits.change_account_quota(context, name, changes)
    return _respond(request, asdict(view))


@_setting("buckets/{name}/compression", "BucketCompression")
async def _compression(context: ServiceContext, request: Request) -> Response:
    name = request.path_params["name"]
    if request.method != "GET":
        changes = await _changes(request, CompressionChange)
        await limits.change_document(context, name, COMPRESSION, lambda it: _changed(it, changes))
    chosen = compression_of(context.index.read(lambda snapshot: existing_bucket(snapshot, name)))
    view = {
        "bucket": name,
        "algorithm": None if chosen is None else chosen.algorithm,
        "compress_encrypted": chosen is not None and chosen.compress_encrypted,
        "default": context.settings.compression,
    }
    return _respond(request, view)


def _changed(bucket: BucketInfo, changes: dict[str, Any]) -> BucketCompression | None:
    stored = compression_of(bucket)
    algorithm = changes.get("algorithm", None if stored is None else stored.algorithm)
    is_kept = algorithm == "zstd" and stored is not None and stored.compress_encrypted
    try:
        return read_compression(
            algorithm, compress_encrypted=bool(changes.get("compress_encrypted", is_kept))
        )
    except InvalidField as error:
        raise InvalidArgument(f"The request is invalid: {error}.") from None
