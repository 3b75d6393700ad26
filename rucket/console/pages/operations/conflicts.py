"""Shows and resolves the conflicts between regions."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from rucket.console.access import SETTING_CHANGES
from rucket.console.api import ApiError
from rucket.console.confirmation import Confirmation, require_confirmation
from rucket.console.formatting import format_bytes, format_key, format_plural
from rucket.console.page import FormError

if TYPE_CHECKING:
    from starlette.responses import Response

    from rucket.console.page import Page

PATH: Final = "/operations/conflicts"
_API: Final = "/_geo/conflicts"
_SETTING_PAGES: Final = {name: name for name in SETTING_CHANGES} | {
    "public-access-block": "public-access",
    "object-lock": "lock",
    "notification": "notifications",
    "tagging": "tags",
    "placement": "regions",
}


async def show_conflicts(page: Page) -> Response:
    """Shows the conflicts between settings, and a page of the conflicts between objects."""
    after = page.query.get("after")
    conflicts = await page.api.admin("GET", _API, query={"after": after})
    return page.render(
        "operations/conflicts.html",
        conflicts=conflicts,
        settings=[(each, _setting_url(page, each)) for each in conflicts["settings"]],
        label=format_key,
        next_url=conflicts["next_after"] and page.url(PATH, after=conflicts["next_after"]),
        first_url=after and page.url(PATH),
    )


def _setting_url(page: Page, conflict: dict[str, Any]) -> str:
    kind, name = conflict["kind"], conflict["name"]
    if kind == "bucket" and (setting := _SETTING_PAGES.get(conflict["setting"])):
        return page.url(f"/buckets/{name}/settings/{setting}")
    # An identity may belong to another account, and the list names no account.
    return ""


async def restore_version(page: Page) -> Response:
    """Makes the losing version current, after the user has seen what it replaces."""
    bucket, key = page.query.get("bucket", ""), page.query.get("key", "")
    text = f"The losing version of {format_key(key)} becomes current in all regions. "
    question = Confirmation(
        "Restore this version?", text + await _loss(page, bucket, key), "Restore"
    )
    require_confirmation(page, question)
    request = {"bucket": bucket, "key": key, "id": page.query.get("id", "")}
    await page.api.admin("POST", f"{_API}/restore", json=request)
    return page.redirect(page.url(PATH), toast="The version was restored.")


async def _loss(page: Page, bucket: str, key: str) -> str:
    """Describes the current object, so that a confirmation does not cover a later write."""
    try:
        current = (await page.api.s3("HEAD", bucket, key)).headers
    except ApiError as error:
        if error.code == "NotFound":
            return "The key has no current object."
        if error.code not in ("Forbidden", "BadRequest"):
            raise
        return "It replaces the current object, permanently unless versioning is enabled."
    is_kept = current.get("x-amz-version-id", "null") != "null"
    return (
        f"It replaces the object from {current['last-modified']} "
        f"({format_bytes(current['content-length'])}, ETag {current['etag']}), which "
        + (
            "stays as a previous version."
            if is_kept
            else "you should download first if you need it."
        )
    )


async def discard_versions(page: Page) -> Response:
    """Erases the hidden versions of one key in all regions, and keeps the current object."""
    bucket, key = page.query.get("bucket", ""), page.query.get("key", "")
    if not key:  # The API would erase the hidden versions of the whole bucket.
        raise FormError("The URL does not contain an object key. Return to the list of conflicts.")
    request = {"bucket": bucket, "key": key}
    preview = await page.api.admin("POST", f"{_API}/erase", json=request | {"dry_run": True})
    count = max(region["version_count"] for region in preview["regions"])
    text = (
        f"This permanently erases {format_plural(count, 'hidden version')} of "
        f"{format_key(key)} in all regions. The current object is kept."
    )
    require_confirmation(page, Confirmation("Discard the losing versions?", text, "Discard"))
    for region in (await page.api.admin("POST", f"{_API}/erase", json=request))["regions"]:
        if region["state"] != "done" or region["locked_count"]:
            reason = "Object Lock protects them" if region["locked_count"] else region["reason"]
            raise FormError(
                f"Region {region['region']} still has hidden versions of this key: "
                f"{reason or 'the erasure has not finished'}. Try again later."
            )
    return page.redirect(page.url(PATH), toast="The losing versions were discarded.")
