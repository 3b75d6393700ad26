"""The HTTP API that changes the rules and returns the recorded requests."""

from __future__ import annotations

import re
from http import HTTPStatus
from typing import TYPE_CHECKING

import msgspec
from aiohttp import web

from rucket_platform.errors import FaultError
from rucket_platform.proxy.rules import parse_rule

if TYPE_CHECKING:
    from aiohttp.typedefs import Handler

    from rucket_platform.proxy.rule_set import ActiveRule
    from rucket_platform.proxy.server import FaultProxy

_BODY_BYTES_MAX = 64 * 1024
# DNS rebinding needs a public domain. IP addresses and names without dots are therefore safe.
_LOCAL_HOST = re.compile(r"([\w-]+|[\d.]+|\[[\da-fA-F:.]+\])(:\d+)?")


def control_application(proxy: FaultProxy) -> web.Application:
    """Create the control API of a proxy."""
    routes = web.RouteTableDef()

    @routes.get("/rules")
    async def list_rules(_: web.Request) -> web.Response:
        return _json([_describe(rule) for rule in proxy.rules.active()])

    @routes.post("/rules")
    async def add_rule(request: web.Request) -> web.Response:
        # A browser cannot send this type to another origin without a preflight request.
        if request.content_type != "application/json":
            raise web.HTTPUnsupportedMediaType(text="set Content-Type to application/json")
        try:
            rule = proxy.rules.add(parse_rule(msgspec.json.decode(await request.read())))
        except (FaultError, msgspec.DecodeError, UnicodeError, RecursionError) as error:
            raise web.HTTPBadRequest(text=str(error)) from None
        return _json(_describe(rule), HTTPStatus.CREATED)

    @routes.delete("/rules")
    async def clear_rules(_: web.Request) -> web.Response:
        proxy.rules.clear()
        return web.Response(status=HTTPStatus.NO_CONTENT)

    @routes.delete("/rules/{id}")
    async def remove_rule(request: web.Request) -> web.Response:
        for rule in proxy.rules.active():
            if str(rule.id) == request.match_info["id"]:
                rule.remove()
                return web.Response(status=HTTPStatus.NO_CONTENT)
        raise web.HTTPNotFound(text="no rule has this ID. GET /rules lists the rules")

    @routes.get("/requests")
    async def list_requests(_: web.Request) -> web.Response:
        return _json(proxy.recording.requests())

    @routes.delete("/requests")
    async def clear_requests(_: web.Request) -> web.Response:
        proxy.recording.clear()
        return web.Response(status=HTTPStatus.NO_CONTENT)

    application = web.Application(
        middlewares=[_errors_as_json, _reject_browsers], client_max_size=_BODY_BYTES_MAX
    )
    application.add_routes(routes)
    return application


@web.middleware
async def _reject_browsers(request: web.Request, handler: Handler) -> web.StreamResponse:
    if "Origin" in request.headers or request.headers.get("Sec-Fetch-Site", "none") != "none":
        raise web.HTTPForbidden(text="the control API does not accept requests from web pages")
    if not _LOCAL_HOST.fullmatch(request.headers.get("Host", "")):
        raise web.HTTPForbidden(text="connect to an IP address or to a host name without dots")
    return await handler(request)


@web.middleware
async def _errors_as_json(request: web.Request, handler: Handler) -> web.StreamResponse:
    try:
        return await handler(request)
    except web.HTTPException as error:
        return _json({"error": error.text}, error.status)


def _describe(active: ActiveRule) -> dict[str, object]:
    fields = msgspec.to_builtins(active.rule)
    return {"id": active.id, **fields, "matched": active.matched, "fired": active.fired}


def _json(value: object, status: int = HTTPStatus.OK) -> web.Response:
    body = msgspec.json.encode(value) + b"\n"
    return web.Response(status=status, body=body, content_type="application/json")
