"""Lists the incomplete multipart uploads of all responsive regions.

An upload exists only in the region that created it. Some clients, such as Docker registries, store
no upload ID and find the upload through a listing, which may reach another region.

Each region authorizes the client's own request and renders one page. All pages start at the same
marker and have the same limit, so the first entries of their union form the combined page.
"""

from __future__ import annotations

import re
from contextlib import suppress
from http import HTTPStatus
from typing import TYPE_CHECKING, Final, NamedTuple
from urllib.parse import unquote_to_bytes

from rucket.model.errors import RegionUnreachableError
from rucket.wire.s3.cross_region.forwarding import (
    buffer_body,
    buffer_response,
    forward_if_responsive,
)

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.service.context import ServiceContext
    from rucket.wire.s3.exchange import Exchange
    from rucket.wire.s3.protocol.operation import Route, S3Request, S3Response

# Rucket renders every page and escapes all text, so these patterns can match only elements. An XML
# parser would reject the control characters that keys may contain.
_UPLOAD: Final = re.compile(
    rb"<Upload><Key>([^<]*)</Key><UploadId>(\w+)</UploadId>.*?</Upload>", re.DOTALL
)
_COMMON_PREFIX: Final = re.compile(rb"<CommonPrefixes><Prefix>([^<]*)</Prefix></CommonPrefixes>")
_NEXT_MARKERS: Final = re.compile(rb"<NextKeyMarker>.*?</NextUploadIdMarker>", re.DOTALL)
_LIMIT: Final = re.compile(rb"<MaxUploads>(\d+)</MaxUploads>")
_REFERENCE: Final = re.compile(rb"&(?:#x([0-9A-F]+)|#13|amp|lt|gt|quot);")
_ENTITIES: Final = {b"&amp;": b"&", b"&lt;": b"<", b"&gt;": b">", b"&quot;": b'"', b"&#13;": b"\r"}
_TRUNCATED: Final = b"<IsTruncated>true</IsTruncated>"
_COMPLETE: Final = b"<IsTruncated>false</IsTruncated>"


class _Entry(NamedTuple):
    """An upload, or a common prefix if the ID is empty. The key is still encoded."""

    key: bytes
    upload_id: bytes
    element: bytes


async def list_all_uploads(
    exchange: Exchange, request: S3Request, context: ServiceContext, route: Route
) -> S3Response:
    """Responds to ListMultipartUploads with the uploads of this region and of its peers."""
    local = await route.run(request, context)
    assert isinstance(local.body, bytes), "a listing is rendered at once"
    body = await buffer_body(exchange, request)

    async def read_page(region: str) -> bytes:
        response = await forward_if_responsive(exchange, context, region, body.raw)
        if response is not None:
            with suppress(RegionUnreachableError):
                response = await buffer_response(response)
                # A region that lacks the bucket or the permission responds with an error.
                if response.status == HTTPStatus.OK and isinstance(response.body, bytes):
                    return response.body
        return b""

    reads = [context.tasks.spawn(read_page(name), "list uploads") for name in context.peer_regions]
    local.body = merge_pages(local.body, [await each for each in reads])
    return local


def merge_pages(local: bytes, others: Sequence[bytes]) -> bytes:
    """Combines the ListMultipartUploads documents that several regions return for one request."""
    if not (entries := [entry for page in others for entry in _entries(page)]):
        return local
    head, _, _ = local.partition(b"<IsTruncated>")
    is_url_encoded, limit = b"<EncodingType>" in head, int(_LIMIT.findall(head)[0])
    decode = unquote_to_bytes if is_url_encoded else _unescape
    distinct = {(decode(each.key), each.upload_id): each for each in (*entries, *_entries(local))}
    listed = [distinct[place] for place in sorted(distinct)[:limit]]
    is_truncated = len(distinct) > limit or any(_TRUNCATED in page for page in (local, *others))
    markers = b"<NextKeyMarker>%s</NextKeyMarker><NextUploadIdMarker>%s</NextUploadIdMarker>" % (
        listed[-1][:2] if is_truncated else (b"", b"")
    )
    return b"".join(
        [
            _NEXT_MARKERS.sub(lambda _: markers, head),
            _TRUNCATED if is_truncated else _COMPLETE,
            *(each.element for each in listed if each.upload_id),
            *(each.element for each in listed if not each.upload_id),
            b"</ListMultipartUploadsResult>",
        ]
    )


def _entries(page: bytes) -> list[_Entry]:
    uploads = [_Entry(each[1], each[2], each[0]) for each in _UPLOAD.finditer(page)]
    return uploads + [_Entry(each[1], b"", each[0]) for each in _COMMON_PREFIX.finditer(page)]


def _unescape(text: bytes) -> bytes:
    def character(reference: re.Match[bytes]) -> bytes:
        if reference[1] is None:
            return _ENTITIES[reference[0]]
        return chr(int(reference[1], 16)).encode("utf-8", "surrogatepass")

    return _REFERENCE.sub(character, text)
