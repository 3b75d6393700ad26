"""Restores a folder or a bucket to an earlier time."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.console.pages.objects.listings import versioning_of
from rucket.console.pages.objects.locations import ObjectLocation

if TYPE_CHECKING:
    from starlette.responses import Response

    from rucket.console.page import Page

_OPTIONS = ("time", "keep-new", "include-uncertain", "deleted-until")


async def restore_page(page: Page) -> Response:
    """Shows the page that asks for a time, counts the changes and then makes them."""
    location = ObjectLocation(page)
    if location.prefix and not location.prefix.endswith("/"):
        location.prefix += "/"
    return page.render(
        "objects/restore.html",
        place=location,
        versioning=await versioning_of(page),
        options={name: page.query.get(name, "") for name in _OPTIONS},
    )


async def restore_step(page: Page) -> Response:
    """Counts the next batch of changes for a GET request, and makes them for a POST request."""
    query = {name: page.query.get(name) or None for name in ("prefix", "token", *_OPTIONS)}
    method = "POST" if page.request.method == "POST" else "GET"
    reply = await page.api.s3(
        method, page.params["bucket"], query={"x-rucket-restore": "", **query}
    )
    return page.json_response(reply.json)
