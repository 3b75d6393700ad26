"""Deletes objects, and empties folders and buckets."""

from __future__ import annotations

from http import HTTPStatus
from typing import TYPE_CHECKING
from urllib.parse import unquote

from rucket.console.api import ApiError
from rucket.console.page import FormError
from rucket.console.pages.objects.browsing import step_parameters
from rucket.console.pages.objects.listings import versioning_of
from rucket.console.pages.objects.locations import ObjectLocation, folder_of
from rucket.console.pages.objects.paging import PAGE_SIZE
from rucket.console.pages.objects.versions import delete_version, remove_delete_markers

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from starlette.responses import Response

    from rucket.console.page import Page


async def delete_object(page: Page) -> Response:
    """Deletes an object, or permanently deletes one version."""
    location = ObjectLocation(page)
    if location.version is not None:
        await delete_version(page, location.key, location.version, page.query.get("etag") or '""')
        return page.redirect(location.object_url(version=None), toast="The version was deleted.")
    await delete_current(page, location.key)
    return page.redirect(
        location.url(prefix=folder_of(location.key)), toast="The object was deleted."
    )


async def delete_current(page: Page, key: str) -> str:
    """Deletes an object, unless its delete marker would replace an older version.

    Returns the ID of the delete marker, or an empty string.
    """
    headers = {"x-rucket-keep-versions": "true"}
    reply = await page.api.s3("DELETE", page.params["bucket"], key, headers=headers)
    return reply.headers.get("x-amz-version-id", "")


async def delete_selected(page: Page) -> Response:
    """Deletes the selected objects. DeleteObjects is not used, as XML cannot express every key."""
    return await _change_selected(page, "key", delete_current, "deleted")


async def undelete_selected(page: Page) -> Response:
    """Undeletes the selected objects."""
    return await _change_selected(page, "deleted", remove_delete_markers, "undeleted")


async def _change_selected(
    page: Page, field: str, change: Callable[[Page, str], Awaitable[object]], verb: str
) -> Response:
    """Changes each key in a form field.

    The keys arrive percent-encoded, because browsers normalize line breaks in form values.
    """
    location = ObjectLocation(page)
    keys = [unquote(each) for each in (await page.form()).getlist(field) if each]
    if not 1 <= len(keys) <= PAGE_SIZE:
        raise FormError(f"Select 1 to {PAGE_SIZE} objects.")
    refused = []
    for key in keys:
        try:
            await change(page, key)
        except FormError as error:
            refused.append(f"{location.label(key)}: {error}")
        except ApiError as error:
            if error.status not in {HTTPStatus.FORBIDDEN, HTTPStatus.CONFLICT}:
                raise
            refused.append(f"{location.label(key)}: {error.explanation or error.message}")
    if refused:
        raise FormError(
            f"{verb.title()} {len(keys) - len(refused)} of {len(keys)} objects. "
            f"The first error was for {refused[0]}"
        )
    toast = f"{len(keys)} objects were {verb}." if len(keys) > 1 else f"The object was {verb}."
    return page.redirect(location.listing_url(), toast=toast)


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
