"""The routes that show, change and remove each of the `ADMIN_SETTINGS`."""

from __future__ import annotations

from functools import cache, partial
from typing import TYPE_CHECKING, Any, Final

import msgspec
from msgspec import UNSET, UnsetType
from msgspec.structs import asdict
from starlette.responses import Response

from rucket.model.bucket_settings import ADMIN_SETTINGS
from rucket.model.buckets.compression import COMPRESSION
from rucket.model.buckets.quotas import QUOTA
from rucket.model.buckets.rate_limits import RATE_LIMITS
from rucket.model.errors import InvalidArgument
from rucket.service.admin.limits import get_rate_limits
from rucket.service.admin.quotas import change_quota, get_quota
from rucket.service.admin.settings import change_setting, get_setting
from rucket.wire.admin.documents import decode_document, json_response
from rucket.wire.admin.routing import RouteTable

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Mapping

    from starlette.requests import Request

    from rucket.model.buckets.admin_setting import AdminSetting
    from rucket.service.context import ServiceContext

type Show = Callable[[ServiceContext, str], object]
type Change = Callable[[ServiceContext, str, Mapping[str, Any]], Awaitable[object]]


@cache
def request_type(setting: AdminSetting[Any]) -> type[msgspec.Struct]:
    """Returns the body of a PUT. An omitted field keeps its value, and null resets the field."""
    fields = [(each.name, each.kind | UnsetType | None, UNSET) for each in setting.fields]
    return msgspec.defstruct("SettingChange", fields, forbid_unknown_fields=True)


def setting_routes(
    setting: AdminSetting[Any], holder: str, parent: str, show: Show, change: Change
) -> RouteTable:
    """Returns the routes of a setting.

    Args:
        holder: The word in the action's name, such as ``Bucket``.
        parent: The holder's path. Its parameters, joined with slashes, are the holder's name.
    """

    async def handle(context: ServiceContext, request: Request) -> Response:
        name = "/".join(request.path_params.values())
        if request.method == "DELETE":
            await change(context, name, dict.fromkeys(each.name for each in setting.fields))
            return Response(status_code=204)
        if request.method == "PUT":
            await change(context, name, _changes(setting, await request.body()))
        return json_response(show(context, name))

    table, path = RouteTable(), f"/_admin/v1/{parent}/{setting.name}"
    table.add(f"GET {path}", setting.action("Get", holder))(handle)
    table.add(f"PUT {path}", setting.action("Set", holder))(handle)
    table.add(f"DELETE {path}", setting.action("Set", holder))(handle)
    return table


def _changes(setting: AdminSetting[Any], body: bytes) -> dict[str, Any]:
    fields = asdict(decode_document(body, request_type(setting)))
    if changes := {name: value for name, value in fields.items() if value is not UNSET}:
        return changes
    raise InvalidArgument(f"Specify at least one of {', '.join(fields)}.")


def for_previous_release(view: Mapping[str, Any]) -> dict[str, Any]:
    """Adds the field that the command line of release 0.7.0 requires."""
    return {**view, "outdated_regions": []}


def _show(setting: AdminSetting[Any], context: ServiceContext, name: str) -> object:
    if setting.name == QUOTA:
        return get_quota(context, name)
    if setting.name == RATE_LIMITS:
        return for_previous_release(asdict(get_rate_limits(context, "bucket", name)))
    view = {"bucket": name, **setting.values_of(get_setting(context, setting, name))}
    if setting.name == COMPRESSION:
        return for_previous_release({**view, "default": context.settings.compression})
    return view


async def _change(
    setting: AdminSetting[Any], context: ServiceContext, name: str, changes: Mapping[str, Any]
) -> None:
    if setting.name == QUOTA:
        await change_quota(context, name, changes)
    else:
        await change_setting(context, setting, name, changes)


routes: Final = RouteTable(
    route
    for each in ADMIN_SETTINGS
    for route in setting_routes(
        each, "Bucket", "buckets/{name}", partial(_show, each), partial(_change, each)
    )
)
