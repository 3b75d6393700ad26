"""Declares the routes of the admin API with their actions, and authorizes requests for them.

The built-in policies rely on the verb at the start of each action name. An action that changes
nothing and reveals no secret starts with Get, List, Check or Simulate, and no other action does.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from enum import Enum, auto
from typing import TYPE_CHECKING, Final

import msgspec
from msgspec.structs import replace
from starlette.datastructures import QueryParams
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Match, Route

from rucket.model.errors import AccessDenied, S3Error
from rucket.service.authorization.admin_actions import authorize_admin_action, is_in_root_account
from rucket.service.context import GatewayContext, ServiceSettings
from rucket.wire.admin.documents import decode_document
from rucket.wire.s3.protocol.request_conditions import access_of

if TYPE_CHECKING:
    from rucket.ports.asgi import Scope
    from rucket.service.authorization.decision import Access
    from rucket.wire.s3.protocol.operation import S3Request

Handler = Callable[[GatewayContext, Request], Awaitable[Response]]

NO_ACTION: Final = "none"
"""The action of an account route that every signed-in user may call."""

REQUEST: Final = "rucket.request"
"""The ASGI scope key that holds the `S3Request` for routes with `Deferral.ACCOUNT`."""

ACCESS: Final = "rucket.access"
"""The ASGI scope key that holds the `Access` of a request for any other route."""

_NOT_AN_ADMINISTRATOR: Final = (
    "You do not have permission to use the admin API. Use the root user's credentials, "
    "or grant this admin action to a user or role in the root user's account."
)


class Deferral(Enum):
    """How a route authorizes a signed request later. Anonymous requests are never deferred."""

    BUCKET_IN_BODY = auto()
    """`authorize_document` authorizes the action on the bucket that the request body names."""
    KEY_OWNER = auto()
    """The handler authorizes the action, because only the handler knows who owns a service key."""
    ACCOUNT = auto()
    """The handler authorizes the declared S3 or IAM action. No ``admin:`` action is required."""


class AdminRoute(Route):
    """A method and a path, with the action that they require."""

    def __init__(self, line: str, action: str, deferral: Deferral | None, handler: Handler) -> None:
        async def endpoint(request: Request) -> Response:
            # Starlette also routes HEAD to a GET route, whose handler must not take it for a
            # change.
            request.scope["method"] = self.method
            return await handler(request.app.state.context, request)

        assert action.startswith("admin:") != (deferral is Deferral.ACCOUNT), line
        self.method, path = line.split()
        self.action, self.deferral = action, deferral
        super().__init__(path, endpoint, methods=[self.method])
        if deferral is not None:
            self.methods = {self.method}  # HEAD has no action that could be authorized later.


class RouteTable(list[AdminRoute]):
    """The routes that one module declares."""

    def add(
        self, line: str, action: str, deferral: Deferral | None = None
    ) -> Callable[[Handler], Handler]:
        """Returns a decorator that declares a handler's route, such as ``GET /_geo/status``.

        Without a `deferral`, the action is authorized before the request body is read.
        """

        def declare(handler: Handler) -> Handler:
            self.append(AdminRoute(line, action, deferral, handler))
            return handler

        return declare


class _BucketDocument(msgspec.Struct):
    bucket: str


def authorize_route(
    settings: ServiceSettings, routes: Sequence[AdminRoute], scope: Scope, request: S3Request
) -> None:
    """Checks that the requester may use the route that `scope` selects.

    If no action is defined for a request, for example because its path is unknown or its method is
    HEAD, only the root user may send it.

    Raises:
        AccessDenied: The request is not allowed.
    """
    route, bucket = _find_route(routes, scope)
    if route is None:
        if not request.requester.is_root:
            raise AccessDenied(_NOT_AN_ADMINISTRATOR)
        return
    deferral = None if request.requester.is_anonymous else route.deferral
    if deferral is Deferral.ACCOUNT:
        scope[REQUEST] = replace(request, bucket=None, key=None)
        return
    scope[ACCESS] = access = access_of(request, route.action)
    if deferral is None:
        _authorize(settings, access, bucket)


def authorize_document(
    settings: ServiceSettings, routes: Sequence[AdminRoute], scope: Scope, body: bytes
) -> None:
    """Completes `authorize_route` for a route whose bucket is named in the request body.

    Raises:
        AccessDenied: The request is not allowed.
    """
    route, _ = _find_route(routes, scope)
    if route is not None and route.deferral is Deferral.BUCKET_IN_BODY:
        try:
            bucket = decode_document(body, _BucketDocument).bucket
        except S3Error:
            bucket = ""  # The handler reports the error to a requester who may use any bucket.
        _authorize(settings, scope[ACCESS], bucket)


def _authorize(settings: ServiceSettings, access: Access, bucket: str) -> None:
    try:
        authorize_admin_action(settings, access, bucket)
    except AccessDenied:
        if is_in_root_account(settings, access.requester):
            raise
        raise AccessDenied(_NOT_AN_ADMINISTRATOR) from None


def _find_route(routes: Sequence[AdminRoute], scope: Scope) -> tuple[AdminRoute | None, str]:
    """Returns the route that is declared for the request, and the bucket that it may concern.

    Routes and parameters are parsed just as the router parses them, so both values always belong to
    the handler that will run.
    """
    for route in routes:
        match, found = route.matches(dict(scope))
        if match is Match.FULL:
            named = found["path_params"] or QueryParams(scope["query_string"])
            bucket = named.get("name" if "{name}" in route.path_format else "bucket", "")
            return route if route.method == scope["method"] else None, bucket
    return None, ""
