"""Shows one object or version."""

from __future__ import annotations

from email.utils import parsedate_to_datetime
from http import HTTPStatus
from typing import TYPE_CHECKING, Any, Final

from rucket.console.api import ApiError
from rucket.console.pages.objects.editing import CONTENT_HEADERS
from rucket.console.pages.objects.listings import versioning_of
from rucket.console.pages.objects.locations import (
    ObjectLocation,
    folder_of,
    kind_of,
    media_type,
    name_of,
)

if TYPE_CHECKING:
    from collections.abc import Mapping

    from starlette.responses import Response

    from rucket.console.api import ApiResponse
    from rucket.console.page import Page

_IMAGE_PREVIEW_BYTES_MAX: Final = 50 * 1024**2
_LOCKS: Final = ("retention", "legal-hold")
_ARCHIVE_CLASSES: Final = frozenset({"GLACIER", "DEEP_ARCHIVE"})


async def show_object(page: Page) -> Response:
    """Shows an object's preview and attributes.

    If the tags or a lock cannot be read, the rest of the page is still shown.
    """
    location = ObjectLocation(page)
    common: dict[str, Any] = {
        "place": location,
        "name": location.label(name_of(location.key)),
        "folder_url": location.url(prefix=folder_of(location.key)),
        "versioning": await versioning_of(page),
    }
    # Unlike HEAD, this request explains a failure in its response body.
    metadata = await _read(page, location, "x-rucket-metadata")
    if isinstance(metadata, ApiError):
        return page.render("objects/unavailable.html", metadata.status, error=metadata, **common)
    query = {"versionId": location.version}
    headers = (await page.api.s3("HEAD", location.bucket, location.key, query=query)).headers
    tagging = await _read(page, location, "tagging")
    tags: list[tuple[str, str]] = []
    if not isinstance(tagging, ApiError):
        found = tagging.xml.iter("Tag")
        tags = [(tag.findtext("Key", ""), tag.findtext("Value", "")) for tag in found]
    has_lock = await _has_object_lock(page, location, headers)
    # HEAD omits the locks that the user may not read, which must not look like having no lock.
    locks = {name: await _read(page, location, name) for name in _LOCKS if has_lock}
    return page.render(
        "objects/details.html",
        headers=headers,
        size_bytes=int(headers["content-length"]),
        modified_ms=int(parsedate_to_datetime(headers["last-modified"]).timestamp() * 1000),
        preview=_preview(location.key, headers),
        metadata=metadata.json,
        header_labels=CONTENT_HEADERS,
        tags=tags,
        tags_error=tagging if isinstance(tagging, ApiError) else None,
        has_lock=has_lock,
        hidden_locks=[
            name for name, found in locks.items() if found.status == HTTPStatus.FORBIDDEN
        ],
        **common,
    )


async def _read(page: Page, location: ObjectLocation, subresource: str) -> ApiResponse | ApiError:
    query = {subresource: "", "versionId": location.version}
    try:
        return await page.api.s3("GET", location.bucket, location.key, query=query)
    except ApiError as error:
        if error.status >= HTTPStatus.INTERNAL_SERVER_ERROR or error.is_session_ended:
            raise
        return error


def _preview(key: str, headers: Mapping[str, str]) -> str:
    size_bytes = int(headers["content-length"])
    is_restored = 'ongoing-request="false"' in headers.get("x-amz-restore", "")
    if headers.get("x-amz-storage-class") in _ARCHIVE_CLASSES and not is_restored:
        return "archived"
    if not size_bytes:
        return "empty"
    media = media_type(key, headers.get("content-type", ""))
    # The text preview examines the content, so it can be tried for a file such as README.
    kind = {"application/octet-stream": "text", "application/pdf": "pdf"}.get(media, kind_of(media))
    is_too_large = kind == "image" and size_bytes > _IMAGE_PREVIEW_BYTES_MAX
    return "" if is_too_large or "content-encoding" in headers else kind


async def _has_object_lock(
    page: Page, location: ObjectLocation, headers: Mapping[str, str]
) -> bool:
    if any(name.startswith("x-amz-object-lock-") for name in headers):
        return True
    try:
        await page.api.s3("GET", location.bucket, query={"object-lock": ""})
    except ApiError as error:
        if error.status not in {HTTPStatus.FORBIDDEN, HTTPStatus.NOT_FOUND}:
            raise
        return False
    return True
