"""Guides users who may use only a part of a bucket."""

from __future__ import annotations

from functools import wraps
from typing import TYPE_CHECKING

from rucket.console.api import ApiError
from rucket.console.inputs import as_folder, parse_path
from rucket.console.pages.objects.locations import ObjectLocation, folder_of

if TYPE_CHECKING:
    from starlette.responses import Response

    from rucket.console.page import Page
    from rucket.console.sections import Handler


def show_unlistable(page: Page, error: ApiError) -> Response:
    """Responds to a denied listing with an upload form, or with the way to the user's folders."""
    place, locations = ObjectLocation(page), page.access.locations
    prefix, place.prefix = place.prefix, folder_of(place.prefix)
    below = [each for each in locations if each.prefix != prefix and each.prefix.startswith(prefix)]
    if any(prefix.startswith(each.prefix) and not each.can_list for each in locations):
        return page.render("objects/upload_only.html", place=place, locations=below)
    if len(below) == 1:
        return page.redirect(place.url(prefix=below[0].prefix))
    if below:
        return page.render("objects/denied.html", place=place, locations=below, error=None)
    return page.render(
        "objects/denied.html", error.status, place=place, locations=locations, error=error
    )


async def open_folder(page: Page) -> Response:
    """Opens the folder whose path the user has typed."""
    place = ObjectLocation(page)
    path = parse_path((await page.form()).get("prefix", ""), "prefix", place.bucket, page.s3_url)
    return page.redirect(place.url(prefix=as_folder(path, "prefix")))


def optional_panel(handler: Handler, what: str) -> Handler:
    """Makes a panel show a neutral note if the user may not see its content."""

    @wraps(handler)
    async def show(page: Page) -> Response:
        try:
            return await handler(page)
        except ApiError as error:
            if error.code != "AccessDenied":
                raise
            return page.render("objects/hidden_panel.html", error=error, what=what)

    return show
