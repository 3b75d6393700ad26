"""Lists and restores the versions of an object."""

from __future__ import annotations

from contextlib import suppress
from itertools import takewhile
from typing import TYPE_CHECKING, Final

from rucket.console.access import load_access
from rucket.console.api import ApiError, optional
from rucket.console.page import FormError
from rucket.console.pages.objects import listings
from rucket.console.pages.objects.locations import ObjectLocation

if TYPE_CHECKING:
    from starlette.responses import Response

    from rucket.console.page import Page

PAGE_SIZE: Final = 20
_MARKERS_MAX: Final = 100


async def list_versions(page: Page) -> Response:
    """Shows a page of an object's versions, newest first."""
    location, after = ObjectLocation(page), page.query.get("after")
    listing = await listings.list_versions(
        page,
        location.key,
        PAGE_SIZE + 1,
        after=location.key if after else None,
        after_version=after,
    )
    # The key sorts before all other keys that start with it.
    found = [entry for entry in listing.entries if entry.key == location.key]
    entries = found[:PAGE_SIZE]
    latest = page.query.get("latest") or (entries[0].version if entries else None)
    has_more = len(found) > PAGE_SIZE
    with suppress(ApiError):  # Only whole pages get this information by default.
        page.access = await load_access(page.api, bucket=location.bucket)
    return page.render(
        "objects/versions.html",
        place=location,
        entries=entries,
        latest=latest,
        older_url=has_more
        and location.object_url("versions", after=entries[-1].version, latest=latest),
        newest_url=after and location.object_url("versions"),
    )


async def restore(page: Page) -> Response:
    """Restores a version by copying it, unless a newer version has appeared in the meantime."""
    location = ObjectLocation(page)
    query = {
        "x-rucket-revert": "",
        "versionId": location.version,
        "if-latest": page.query.get("latest"),
    }
    await page.api.s3("POST", location.bucket, location.key, query=query)
    return page.redirect(location.object_url(version=None), toast="The version was restored.")


async def undelete(page: Page) -> Response:
    """Undeletes an object, and returns to the listing or to the object's page."""
    location = ObjectLocation(page)
    await remove_delete_markers(page, location.key)
    url = location.listing_url() if "listing" in page.query else location.object_url(version=None)
    return page.redirect(url, toast="The object was undeleted.")


async def remove_delete_markers(page: Page, key: str) -> None:
    """Removes the delete markers that hide an object's newest version."""
    listing = await listings.list_versions(page, key, _MARKERS_MAX + 1)
    found = [entry for entry in listing.entries if entry.key == key]
    markers = list(takewhile(lambda entry: entry.is_delete_marker, found))
    if len(markers) == len(found):
        raise FormError(
            "The deleted object cannot be restored automatically, because none of its "
            f"{_MARKERS_MAX} newest versions contains data. Look for an older version in the "
            "version list."
        )
    for marker in reversed(markers):
        await delete_version(page, key, marker.version, '""')


async def undo_deletion(page: Page, key: str, marker: str) -> bool:
    """Restores the version that a delete marker hides. Returns False if the key has changed."""
    listing = await listings.list_versions(page, key, _MARKERS_MAX + 1)
    found = [entry for entry in listing.entries if entry.key == key]
    if not found or found[0].version != marker:
        return False
    hidden = next((entry for entry in found if not entry.is_delete_marker), None)
    if hidden is None:
        raise FormError("The object has no version left to restore.")
    query = {"x-rucket-revert": "", "versionId": hidden.version, "if-latest": marker}
    request = page.api.s3("POST", page.params["bucket"], key, query=query)
    return await optional(request, "PreconditionFailed") is not None


async def delete_version(page: Page, key: str, version: str, etag: str) -> None:
    """Permanently deletes a version. For a delete marker, `etag` is an empty pair of quotes."""
    # The ID "null" is reused by every write while versioning is suspended.
    headers = {"if-match": etag} if version == "null" else {}
    query = {"versionId": version}
    await page.api.s3("DELETE", page.params["bucket"], key, query=query, headers=headers)
