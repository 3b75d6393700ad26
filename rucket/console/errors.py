"""Presents an error in the format that the client expects."""

from __future__ import annotations

from http import HTTPStatus
from typing import TYPE_CHECKING

from rucket.console.page import SESSION_COOKIE

if TYPE_CHECKING:
    from starlette.responses import Response

    from rucket.console.api import ApiError
    from rucket.console.page import Page


def error_response(page: Page, error: ApiError) -> Response:
    """Renders an error as JSON for scripts, as an alert for htmx, or otherwise as a full page."""
    if _is_script(page):
        message = error.explanation or error.message
        return page.json_response({"error": {"code": error.code, "message": message}}, error.status)
    template = "error_alert.html" if page.is_htmx else "error.html"
    response = page.render(template, error.status, error=error)
    response.headers["x-rucket-error"] = "true"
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
