"""The admin API for the events that notification targets have not accepted."""

from __future__ import annotations

import re
from functools import partial
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.errors import InvalidArgument
from rucket.model.hlc import physical_ms_of
from rucket.service.index_prefetch import read_index
from rucket.service.notifications.set_aside import update_set_aside
from rucket.state.commands import EventName
from rucket.state.delivery.notifications import notification_of
from rucket.state.set_aside import Totals, list_events, totals_by_target
from rucket.wire.admin.documents import decode_document, json_response
from rucket.wire.admin.paging import page_query
from rucket.wire.admin.routing import RouteTable

if TYPE_CHECKING:
    from starlette.requests import Request
    from starlette.responses import Response

    from rucket.service.context import ServiceContext
    from rucket.state.commands import SetAsideEvent

routes: Final = RouteTable()


class Selection(msgspec.Struct, forbid_unknown_fields=True):
    """Selects all events of a target, the events of ``BUCKET/KEY``, or the event with an ID."""

    all: bool = False
    key: str = ""
    id: str = ""


async def _totals(context: ServiceContext) -> dict[str, Totals]:
    defined = {each.id: Totals() for each in context.settings.notification_targets}
    return defined | await read_index(context, totals_by_target)


async def _target_of(context: ServiceContext, request: Request) -> str:
    target: str = request.path_params["target"].removeprefix("arn:minio:sqs::")
    if target not in (known := await _totals(context)):
        raise InvalidArgument(
            f"There is no notification target {target!r}. "
            + (f"Use {' or '.join(known)}." if known else "The settings define no targets.")
        )
    return target


@routes.add("GET /_admin/v1/set-aside-events", "admin:ListSetAsideEvents")
async def _targets(context: ServiceContext, _request: Request) -> Response:
    totals = sorted((await _totals(context)).items())
    targets = [{"target": name, **msgspec.structs.asdict(each)} for name, each in totals]
    return json_response({"targets": targets})


@routes.add("GET /_admin/v1/set-aside-events/{target}", "admin:ListSetAsideEvents")
async def _list(context: ServiceContext, request: Request) -> Response:
    target, page = await _target_of(context, request), page_query(request)
    event_id, _, path = page.after.partition("/")
    after = EventName(path, _parse_id(event_id)) if page.after else None
    find = partial(list_events, target=target, limit=page.limit, after=after)
    events = [_describe(target, each) for each in await read_index(context, find)]
    marker = "{id}/{key}".format_map(events[-1]) if len(events) == page.limit else ""
    return json_response({"events": events, "next": marker})


@routes.add("POST /_admin/v1/set-aside-events/{target}/retry", "admin:RetrySetAsideEvents")
async def _retry(context: ServiceContext, request: Request) -> Response:
    return await _update(context, request, discards=False)


@routes.add("POST /_admin/v1/set-aside-events/{target}/discard", "admin:DiscardSetAsideEvents")
async def _discard(context: ServiceContext, request: Request) -> Response:
    return await _update(context, request, discards=True)


async def _update(context: ServiceContext, request: Request, *, discards: bool) -> Response:
    target = await _target_of(context, request)
    selection = decode_document(await request.body(), Selection)
    if selection.all == bool(selection.key or selection.id):
        raise InvalidArgument("Select events either with `all`, or with `key` or `id`.")
    hlc = _parse_id(selection.id) if selection.id else None
    count = await update_set_aside(context, target, selection.key, hlc, discards=discards)
    if not count and not selection.all:
        raise InvalidArgument(
            f"No set-aside event of {target} matches. It may have been delivered. Run "
            "`rucket admin event list` to see the current IDs and keys."
        )
    return json_response({"count": count})


def _parse_id(text: str) -> int:
    if re.fullmatch("[0-9A-Fa-f]{16}", text) is None:
        raise InvalidArgument(f"{text!r} is not an event ID, which has 16 hexadecimal digits.")
    return int(text, 16)


def _describe(target: str, event: SetAsideEvent) -> dict[str, object]:
    return {
        "target": target,
        "id": f"{event.name.hlc:016X}",
        "key": event.name.path,
        "event": notification_of(event).name,
        "version_id": event.version_id,
        "time_ms": physical_ms_of(event.name.hlc),
        "next_attempt_ms": event.due_ms or None,
        "last_error": event.error,
    }
