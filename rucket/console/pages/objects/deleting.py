"""Deletes objects, and empties folders and buckets."""

from __future__ import annotations

from http import HTTPStatus
from typing import TYPE_CHECKING
from urllib.parse import unquote

from rucket.console.api import ApiError
from rucket.console.page import FormError
from rucket.console.pages.objects.browsing import PAGE_SIZE, step_parameters
from rucket.console.pages.objects.listings import versioning_of
from rucket.console.pages.objects.locations import ObjectLocation, folder_of
from rucket.console.pages.objects.versions import delete_version

if TYPE_CHECKING:
    from starlette.responses import Response

    from rucket.console.page import Page


async def delete_object(page: Page) -> Response:
    """Deletes an object, or permanently deletes one version."""
    location = ObjectLocation(page)
    if location.version is not None:
        await delete_version(page, location, location.version, page.query.get("etag") or '""')
        return page.redirect(location.object_url(version=None), toast="The version was deleted.")
    await page.api.s3("DELETE", location.bucket, location.key)
    return page.redirect(
        location.url(prefix=folder_of(location.key)), toast="The object was deleted."
    )


async def delete_selected(page: Page) -> Response:
    """Deletes the selected objects.

    The keys arrive percent-encoded, because browsers normalize line breaks in form values.
    """
    location = ObjectLocation(page)
    keys = [unquote(each) for each in (await page.form()).getlist("key") if each]
    if not 1 <= len(keys) <= PAGE_SIZE:
        raise FormError(f"Select 1 to {PAGE_SIZE} objects.")
    refused = []
    for key in keys:  # DeleteObjects is not used, because XML cannot express every key.
        try:
            await page.api.s3("DELETE", location.bucket, key)
        except ApiError as error:
            if error.status != HTTPStatus.FORBIDDEN:
                raise
            refused.append(f"{location.label(key)}: {error.explanation or error.message}")
    if refused:
        deleted_count = len(keys) - len(refused)
        raise FormError(
            f"Deleted {deleted_count} of {len(keys)} objects. The first error was for {refused[0]}"
        )
    toast = f"{len(keys)} objects were deleted." if len(keys) > 1 else "The object was deleted."
    return page.redirect(location.url(prefix=location.prefix), toast=toast)


async def empty_page(page: Page) -> Response:
    """Shows the page that counts, and then deletes, everything under a prefix."""
    location, versioning = ObjectLocation(page), await versioning_of(page)
    if location.prefix and not location.prefix.endswith("/"):
        location.prefix += "/"  # The prefix "log" would also select the folder "logs".
    default = "1" if versioning and not location.prefix else "0"
    return page.render(
        "objects/empty.html",
        place=location,
        versioning=versioning,
        all_versions=page.query.get("versions", default) == "1",
        parent_url=location.url(prefix=folder_of(location.prefix.removesuffix("/"))),
    )


async def empty_step(page: Page) -> Response:
    """Deletes the next batch of objects.

    The token from the counting step ensures that objects written after the count are kept.
    """
    if not page.query.get("token"):
        raise FormError(
            "The objects must be counted before they can be deleted. Reload the page to count them."
        )
    query = {"x-rucket-empty": "", **step_parameters(page)}
    return page.json_response((await page.api.s3("POST", page.params["bucket"], query=query)).json)
