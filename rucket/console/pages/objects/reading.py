"""Downloads, previews and shares an object."""

from __future__ import annotations

import codecs
from typing import TYPE_CHECKING, Final

from rucket.console.downloads import stored_file_name, untrusted_response
from rucket.console.pages.objects.locations import ObjectLocation, media_type, name_of

if TYPE_CHECKING:
    from starlette.responses import Response

    from rucket.console.page import Page

TEXT_PREVIEW_BYTES: Final = 64 * 1024
_INVALID_SHARE_MAX: Final = 0.2
"""Text in an old encoding has a few bytes that are not UTF-8. Binary data has many."""
_REQUEST_HEADERS: Final = ("range", "if-range", "if-match", "if-unmodified-since")
_RESPONSE_HEADERS: Final = (
    *("content-length", "content-range", "accept-ranges"),
    *("etag", "last-modified"),
)


async def download(page: Page) -> Response:
    """Streams an object or a range of it. The object's own headers never reach the browser."""
    location, request_headers = ObjectLocation(page), page.request.headers
    stream = await page.api.open(
        "GET",
        location.bucket,
        location.key,
        query={"versionId": location.version, "x-rucket-conflict": page.query.get("conflict")},
        headers={
            name: request_headers[name] for name in _REQUEST_HEADERS if name in request_headers
        },
    )
    return untrusted_response(
        stream,
        filename=stored_file_name(name_of(location.key) or "download", stream.headers),
        content_type=media_type(location.key, stream.headers.get("content-type", "")),
        inline=page.query.get("inline") == "1",
        status=stream.status,
        headers={
            name: stream.headers[name] for name in _RESPONSE_HEADERS if name in stream.headers
        },
    )


async def text_preview(page: Page) -> Response:
    """Shows the beginning of an object as escaped text."""
    location = ObjectLocation(page)
    reply = await page.api.s3(
        "GET",
        location.bucket,
        location.key,
        query={"versionId": location.version},
        headers={"range": f"bytes=0-{TEXT_PREVIEW_BYTES - 1}"},
    )
    is_truncated = int(reply.headers["content-range"].rpartition("/")[2]) > len(reply.body)
    is_utf_16 = reply.body.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
    decoder = codecs.getincrementaldecoder("utf-16" if is_utf_16 else "utf-8-sig")("replace")
    text = decoder.decode(reply.body, final=not is_truncated)
    return page.render(
        "objects/text.html",
        text=text,
        is_binary="\0" in text or text.count("\ufffd") > len(text) * _INVALID_SHARE_MAX,
        cut_at=len(reply.body) * is_truncated,
    )


async def share(page: Page) -> Response:
    """Creates a share link that points to the public S3 address."""
    location, form = ObjectLocation(page), await page.form()
    query = {
        "x-rucket-share": "",
        "expires": form.get("expires", ""),
        "versionId": location.version,
        "endpoint": page.s3_url,
    }
    reply = await page.api.s3("POST", location.bucket, location.key, query=query)
    return page.render("objects/link.html", link=reply.json)
