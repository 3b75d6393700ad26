"""Lists and aborts the multipart uploads that have not been completed."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple
from urllib.parse import unquote_plus

from rucket.console.api import optional
from rucket.console.pages.objects.locations import ObjectLocation
from rucket.console.pages.objects.uploads import abort_upload

if TYPE_CHECKING:
    from xml.etree.ElementTree import Element

    from starlette.responses import Response

    from rucket.console.page import Page

PAGE_SIZE: Final = 25


class _Upload(NamedTuple):
    """An upload. Its size covers the first 1,000 parts, and is None if the user may not see it."""

    key: str
    upload_id: str
    started: str
    size_bytes: int | None = None
    has_more_parts: bool = False


async def list_uploads(page: Page) -> Response:
    """Shows a page of the unfinished uploads under a prefix."""
    place, after = ObjectLocation(page), page.query.get("after")
    query = {
        "uploads": "",
        "prefix": place.prefix,
        "max-uploads": PAGE_SIZE,
        "encoding-type": "url",
        "key-marker": after,
        "upload-id-marker": page.query.get("after_upload"),
    }
    root = (await page.api.s3("GET", place.bucket, query=query)).xml
    uploads = [await _measure(page, each) for each in root.iterfind("Upload")]
    next_url = ""
    if uploads and root.findtext("IsTruncated") == "true":
        last = uploads[-1]
        next_url = place.url(
            "unfinished", prefix=place.prefix, after=last.key, after_upload=last.upload_id
        )
    return page.render(
        "objects/unfinished.html",
        place=place,
        uploads=uploads,
        next_url=next_url,
        first_url=place.url("unfinished", prefix=place.prefix) if after else "",
    )


async def _measure(page: Page, element: Element) -> _Upload:
    key, upload_id = unquote_plus(element.findtext("Key", "")), element.findtext("UploadId", "")
    upload = _Upload(key, upload_id, element.findtext("Initiated", ""))
    request = page.api.s3("GET", page.params["bucket"], key, query={"uploadId": upload_id})
    parts = await optional(request, "AccessDenied", "NoSuchUpload", "InvalidRequest")
    if parts is None:
        return upload
    return upload._replace(
        size_bytes=sum(int(size.text or 0) for size in parts.xml.iterfind("Part/Size")),
        has_more_parts=parts.xml.findtext("IsTruncated") == "true",
    )


async def abort(page: Page) -> Response:
    """Aborts one upload, and returns to the list."""
    place = ObjectLocation(page)
    was_found = await optional(abort_upload(page), "NoSuchUpload") is not None
    toast = "The upload was aborted." if was_found else "The upload had already ended."
    return page.redirect(place.url("unfinished", prefix=place.prefix), toast=toast)
