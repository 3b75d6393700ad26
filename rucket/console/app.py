"""The console's ASGI application: routing, the session and CSRF checks, and error handling."""

from __future__ import annotations

import importlib
import logging
import pkgutil
from contextlib import suppress
from dataclasses import replace
from http import HTTPStatus
from typing import TYPE_CHECKING, Final

from starlette.requests import ClientDisconnect, Request
from starlette.routing import Match, Route

from rucket.console import pages, sign_in, single_sign_on
from rucket.console.access import load_access
from rucket.console.api import ApiError
from rucket.console.confirmation import ConfirmationRequiredError
from rucket.console.csrf import require_token
from rucket.console.page import SESSION_COOKIE, FormError, Page
from rucket.console.responses import ResponseSender
from rucket.console.sections import get
from rucket.console.site import Site
from rucket.model.errors import SlowDown
from rucket.ports.asgi import IS_OVER_CONNECTION_LIMIT, ClientGoneError

if TYPE_CHECKING:
    from collections.abc import Sequence

    from starlette.responses import Response

    from rucket.console.confirmation import Confirmation
    from rucket.console.options import ConsoleOptions
    from rucket.console.sections import PageRoute, Section
    from rucket.ports.asgi import Receive, Scope, Send

_SAFE_METHODS: Final = frozenset({"GET", "HEAD"})
_INTERNAL_ERROR_MESSAGE: Final = (
    "The console could not complete this request. The server's log has the details."
)
_NO_MEMORY_MESSAGE: Final = (
    "Other large requests, such as ZIP downloads, are using the console's memory. Try again when "
    "they have finished."
)

_logger = logging.getLogger(__name__)


def find_sections() -> list[Section]:
    """Returns the `Section` defined by each subpackage of `rucket.console.pages`."""
    found = pkgutil.iter_modules(pages.__path__, f"{pages.__name__}.")
    return [importlib.import_module(module.name).SECTION for module in found if module.ispkg]


class Console:
    """Serves the pages of the given sections."""

    def __init__(self, options: ConsoleOptions, sections: Sequence[Section]) -> None:
        self._site = Site(options, [item for each in sections for item in each.navigation])
        serve_asset = self._site.assets.serve
        self._assets = Route("/static/{version}/{name:path}", serve_asset)
        routes = [
            get("/", _home),
            get("/session", _session),
            *sign_in.ROUTES,
            *single_sign_on.ROUTES,
        ]
        routes += [
            replace(route, actions=section.actions)
            for section in sections
            for route in section.routes
        ]
        self._routes = [
            (Route(route.path, route.handler, methods=[route.method]), route) for route in routes
        ]

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Handles one request."""
        # A proxy may or may not remove the path prefix.
        if f"{scope['path']}/".startswith(f"{self._site.prefix}/"):
            scope["path"] = scope["path"].removeprefix(self._site.prefix) or "/"
        sender = ResponseSender(scope, send)
        receive = sender.wrap_receive(receive)
        with suppress(ClientDisconnect, ClientGoneError):
            match, matched = self._assets.matches(scope)
            if match is Match.FULL:
                response = await self._site.assets.serve(Request({**scope, **matched}))
                await response(scope, receive, sender)
                return
            route = self._route(scope)
            page = Page(self._site, Request(scope, receive))
            try:
                response = await _respond(page, route)
                await response(scope, receive, sender)
            finally:
                page.memory.release()
                await page.api.close()

    def _route(self, scope: Scope) -> PageRoute | None:
        for matcher, route in self._routes:
            match, matched = matcher.matches(scope)
            if match is Match.FULL:
                scope["path_params"] = matched["path_params"]
                return route
        return None


async def _respond(page: Page, route: PageRoute | None) -> Response:
    try:
        return await _handle(page, route)
    except ConfirmationRequiredError as error:
        return _ask(page, error.confirmation)
    except FormError as error:
        invalid = ApiError(HTTPStatus.BAD_REQUEST, "InvalidInput", str(error))
        response = error_response(page, invalid)
        response.headers["x-rucket-field"] = error.field
        return response
    except ApiError as error:
        return sign_in_again(page) if error.is_session_ended else error_response(page, error)
    except SlowDown:
        return error_response(
            page, ApiError(HTTPStatus.SERVICE_UNAVAILABLE, "SlowDown", _NO_MEMORY_MESSAGE)
        )
    except ClientDisconnect:
        raise
    except Exception:
        _logger.exception("the console failed to serve %s", route.path if route else "a request")
        failure = ApiError(
            HTTPStatus.INTERNAL_SERVER_ERROR, "InternalError", _INTERNAL_ERROR_MESSAGE
        )
        return error_response(page, failure)


async def _handle(page: Page, route: PageRoute | None) -> Response:
    if page.request.scope.get(IS_OVER_CONNECTION_LIMIT):
        message = "The console has too many connections. Try again in a moment."
        response = error_response(
            page, ApiError(HTTPStatus.SERVICE_UNAVAILABLE, "SlowDown", message)
        )
        response.headers["connection"] = "close"
        return response
    if page.session is not None and not (route and route.is_public):
        await _load_access(page, route.actions if route else ())
    if route is None:
        raise ApiError(HTTPStatus.NOT_FOUND, "NotFound", "There is no page at this address.")
    if not route.is_public:
        if page.session is None:
            return sign_in_again(page)
        if page.request.method not in _SAFE_METHODS:
            await require_token(page, page.session.csrf_token)
    return await route.handler(page)


async def _load_access(page: Page, offered: Sequence[str]) -> None:
    """Finds out what a whole page should offer. If that fails, the page offers everything."""
    if page.request.method == "GET" and not page.is_htmx and not _is_script(page):
        actions = (*offered, *(item.action for item in page.site.navigation))
        bucket, folder = page.params.get("bucket", ""), None
        if page.request.scope["path"].endswith(("/objects", "/objects/details")):
            path = page.query.get("key") or page.query.get("prefix", "")
            folder = path[: path.rfind("/") + 1]
        with suppress(ApiError):
            page.access = await load_access(page.api, actions, bucket, folder=folder)


def _ask(page: Page, confirmation: Confirmation) -> Response:
    question = {**confirmation._asdict(), "token": confirmation.token}
    response = page.json_response(question, HTTPStatus.CONFLICT)
    response.headers["x-rucket-confirmation"] = confirmation.token
    return response


async def _home(page: Page) -> Response:
    """Opens the bucket list, or the only place in which the user can work."""
    if page.user.is_monitoring_only:
        paths = (item.path for items in page.navigation.values() for item in items)
        return page.redirect(page.url(next(paths, "/operations")))
    access = await load_access(page.api, all_buckets=True)
    if len(access.locations) == 1 and not access.has_whole_bucket and not access.is_truncated:
        (only,) = access.locations
        return page.redirect(page.url(f"/buckets/{only.bucket}/objects", prefix=only.prefix))
    return page.redirect(page.url("/buckets"))


async def _session(page: Page) -> Response:
    """Gives the current CSRF token to a page that was opened in an earlier session."""
    return page.json_response({"user": page.user.arn, "csrf_token": page.csrf_token})


def error_response(page: Page, error: ApiError) -> Response:
    """Renders an error as JSON for scripts, as an alert for htmx, or otherwise as a full page."""
    if _is_script(page):
        message = error.explanation or error.message
        return page.json_response({"error": {"code": error.code, "message": message}}, error.status)
    template = "error_alert.html" if page.is_htmx else "error.html"
    response = page.render(template, error.status, error=error)
    response.headers["x-rucket-error"] = error.code
    return response


def sign_in_again(page: Page) -> Response:
    """Responds to a request that has no valid session."""
    if page.is_htmx or _is_script(page):
        # The script adds the address of the page that the user sees.
        error = {"code": "SessionEnded", "message": "Your session has ended. Sign in again."}
        response = page.json_response({"error": error}, HTTPStatus.UNAUTHORIZED)
    else:
        can_return = page.request.method == "GET" and page.request.scope["path"] != "/"
        response = page.redirect(
            page.url(
                "/sign-in",
                next=page.own_url if can_return else None,
                ended=None if page.session is None else 1,
            )
        )
    page.site.cookies.clear(page.request, response, SESSION_COOKIE)
    return response


def _is_script(page: Page) -> bool:
    return page.request.headers.get("x-requested-with") == "fetch"
