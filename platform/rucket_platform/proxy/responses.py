"""Builds the responses that do not come from the store."""

from __future__ import annotations

import hashlib
from contextlib import suppress
from datetime import UTC, datetime
from http import HTTPStatus
from typing import TYPE_CHECKING
from xml.etree import ElementTree as ET

from aiohttp import web

from rucket_platform.proxy.bodies import PayloadDecoder, peek
from rucket_platform.proxy.rules import ERROR_STATUSES

if TYPE_CHECKING:
    from rucket_platform.proxy.bodies import Body
    from rucket_platform.proxy.operations import S3Call

DOCUMENT_BYTES_MAX = 4 * 1024 * 1024
"""Enough for the XML document of any write, such as a DeleteObjects request with 1,000 keys."""

_REQUEST_ID = "RUCKETPROXY"
_NAMESPACE = "http://s3.amazonaws.com/doc/2006-03-01/"


def error_response(
    code: str, status: int | None = None, message: str = "The fault proxy injected this error."
) -> web.Response:
    """Return an S3 error. The default status is the status that S3 uses for the code."""
    error = _element("Error", Code=code, Message=message, RequestId=_REQUEST_ID)
    return _xml_response(error, status or ERROR_STATUSES[code])


async def acknowledgement(request: web.BaseRequest, call: S3Call, body: Body) -> web.Response:
    """Discard a write, and return a plausible successful response."""
    document = b""
    if call.operation == "DeleteObjects":
        document, body = await peek(body, DOCUMENT_BYTES_MAX)
    digest, decoder = hashlib.md5(usedforsecurity=False), PayloadDecoder(request.headers)
    async for piece in body:
        digest.update(decoder.decode(piece))
    etag = f'"{digest.hexdigest()}"'
    match call.operation:
        case "PutObject" | "UploadPart":
            return web.Response(headers={"ETag": etag})
        case "CopyObject" | "UploadPartCopy":
            tag = "CopyObjectResult" if call.operation == "CopyObject" else "CopyPartResult"
            result = _element(tag, ETag=etag, LastModified=f"{datetime.now(UTC):%FT%T}.000Z")
        case "CompleteMultipartUpload":
            tag = "CompleteMultipartUploadResult"
            result = _element(tag, Bucket=call.bucket, Key=call.key, ETag=etag)
        case "DeleteObjects":
            result = _delete_result(document)
        case _:
            is_delete = request.method == "DELETE"
            return web.Response(status=HTTPStatus.NO_CONTENT if is_delete else HTTPStatus.OK)
    result.set("xmlns", _NAMESPACE)
    return _xml_response(result, HTTPStatus.OK)


def _delete_result(document: bytes) -> ET.Element:
    result = ET.Element("DeleteResult")
    with suppress(ET.ParseError):
        request = ET.fromstring(document.decode(errors="replace"))
        if request.findtext("{*}Quiet") != "true":
            for entry in request.iterfind("{*}Object"):
                fields = {name: entry.findtext("{*}" + name) for name in ("Key", "VersionId")}
                result.append(_element("Deleted", **fields))
    return result


def _element(tag: str, **children: str | None) -> ET.Element:
    element = ET.Element(tag)
    for name, text in children.items():
        if text is not None:
            ET.SubElement(element, name).text = text
    return element


def _xml_response(root: ET.Element, status: int) -> web.Response:
    return web.Response(
        status=status,
        body=b'<?xml version="1.0" encoding="UTF-8"?>\n' + ET.tostring(root),
        headers={"Content-Type": "application/xml", "x-amz-request-id": _REQUEST_ID},
    )
