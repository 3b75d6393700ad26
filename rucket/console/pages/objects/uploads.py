"""Passes a browser's uploads to the S3 API, so that the bucket does not need CORS rules.

The browser computes a CRC32 of each part, which the server verifies. An upload replaces an existing
object only if the request has `replace=1`.
"""

from __future__ import annotations

from http import HTTPStatus
from typing import TYPE_CHECKING

import msgspec

from rucket.console.api import ApiError, optional
from rucket.console.page import FormError
from rucket.console.pages.objects.listings import list_objects
from rucket.console.pages.objects.locations import ObjectLocation, media_type
from rucket.wire.xml.escaping import escape

if TYPE_CHECKING:
    from starlette.responses import Response

    from rucket.console.page import Page


class _Part(msgspec.Struct):
    etag: str
    crc32: str


async def put_data(page: Page) -> Response:
    """Streams a small object, or one part of a multipart upload."""
    location, query = ObjectLocation(page), page.query
    length = page.request.headers.get("content-length", "")
    if not length.isdecimal():
        raise FormError(
            "The upload has no Content-Length header. If you use a proxy, make sure that it "
            "forwards this header."
        )
    headers = {"x-amz-checksum-crc32": _header_value(page, "crc32")}
    part = {}
    if "upload" in query:
        part = {"uploadId": query["upload"], "partNumber": query.get("part", "")}
    else:
        headers |= _content_type(page, location) | _condition(page)
    stream = await page.api.open(
        "PUT",
        location.bucket,
        location.key,
        query=part,
        headers=headers,
        body=page.request.stream(),
        length=int(length),
    )
    await stream.read()
    return page.json_response({"etag": stream.headers["etag"]})


async def start_upload(page: Page) -> Response:
    """Starts a multipart upload, unless its completion would be refused as a conflict."""
    location = ObjectLocation(page)
    if _condition(page) and await _is_known_to_exist(page, location):
        message = "An object with this name already exists."
        raise ApiError(HTTPStatus.PRECONDITION_FAILED, "PreconditionFailed", message)
    headers = {
        "x-amz-checksum-algorithm": "CRC32",
        "x-amz-checksum-type": "FULL_OBJECT",
        **_content_type(page, location),
    }
    query = {"uploads": ""}
    reply = await page.api.s3("POST", location.bucket, location.key, query=query, headers=headers)
    return page.json_response({"upload": reply.xml.findtext("UploadId")})


async def _is_known_to_exist(page: Page, location: ObjectLocation) -> bool:
    """Checks for an object. A user who may neither list nor read it finds out on completion."""
    listing = await optional(list_objects(page, location.key, 1, delimiter="/"), "AccessDenied")
    if listing is not None:
        return any(entry.key == location.key for entry in listing.entries)
    request = page.api.s3("HEAD", location.bucket, location.key)
    return await optional(request, "NotFound", "Forbidden", "BadRequest") is not None


async def complete_upload(page: Page) -> Response:
    """Assembles the parts, which the browser lists in order."""
    location = ObjectLocation(page)
    parts = "".join(
        f"<Part><PartNumber>{number}</PartNumber><ETag>{escape(part.etag)}</ETag>"
        f"<ChecksumCRC32>{escape(part.crc32)}</ChecksumCRC32></Part>"
        for number, part in enumerate(await page.json(list[_Part]), 1)
    )
    await page.api.s3(
        "POST",
        location.bucket,
        location.key,
        query={"uploadId": _upload_id(page)},
        headers=_condition(page),
        body=f"<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>".encode(),
    )
    return page.json_response({})


async def abort_upload(page: Page) -> Response:
    """Discards the parts of a cancelled upload."""
    location = ObjectLocation(page)
    await page.api.s3("DELETE", location.bucket, location.key, query={"uploadId": _upload_id(page)})
    return page.json_response({})


def _upload_id(page: Page) -> str:
    """Returns the upload ID from the query.

    A missing ID is rejected, because the S3 request would then act on the object instead of the
    upload.
    """
    upload_id = page.query.get("upload", "")
    if not upload_id:
        raise FormError("The request has no upload ID. Start the upload again.")
    return upload_id


def _content_type(page: Page, location: ObjectLocation) -> dict[str, str]:
    return {"content-type": _header_value(page, "type") or media_type(location.key)}


def _condition(page: Page) -> dict[str, str]:
    return {} if page.query.get("replace") == "1" else {"if-none-match": "*"}


def _header_value(page: Page, name: str) -> str:
    value = page.query.get(name, "")
    if not (value.isascii() and value.isprintable()):
        raise FormError(f"The parameter {name} must be printable ASCII text.")
    return value
