"""Suggests the buckets and folders that a copy or a move could go to."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, Final

from rucket.console.access import load_access
from rucket.console.api import ApiError
from rucket.console.pages.objects.listings import list_objects
from rucket.console.pages.objects.locations import folder_of

if TYPE_CHECKING:
    from starlette.responses import Response

    from rucket.console.page import Page

_ENTRIES_MAX: Final = 1000


async def suggest_buckets(page: Page) -> Response:
    """Returns the buckets in which the user can work. A read-only one may have writable folders."""
    locations = (await load_access(page.api, all_buckets=True)).locations
    return page.json_response(sorted({each.bucket for each in locations}))


async def suggest_folders(page: Page) -> Response:
    """Returns the user's own folders, and the subfolders of the path that has been typed."""
    access = await load_access(page.api, bucket=page.params["bucket"])
    folders = {each.prefix for each in access.locations if each.can_upload}
    with suppress(ApiError):  # A user may write to a folder without being able to list it.
        parent = folder_of(page.query.get("prefix", ""))
        folders.update((await list_objects(page, parent, _ENTRIES_MAX, delimiter="/")).folders)
    return page.json_response(sorted(each for each in folders if each.endswith("/")))
