"""The website endpoint, which serves anonymous GET and HEAD requests from browsers.

::

    all requests are redirected ────────────────────────────> 301, to the same path on that host
    a routing rule matches the key ─────────────────────────> 3xx
    /, folder/ ── the folder's index document     key ── the object
        ├── the object has a redirect location ─────────────> 301
        ├── the object exists and is public ────────────────> 200, 206, 304
        ├── the key is missing, but key/ has an index ──────> 302, to key/
        ├── a routing rule matches the error ───────────────> 3xx
        └── otherwise ──> the error document or S3's default page, with the error's status

All visitors are anonymous. Signatures are ignored, so visitors see only the objects that anonymous
S3 requests may read. Query strings are left to the pages' scripts. Source: S3 User Guide, "Hosting
a static website using Amazon S3" and "Key differences between a website endpoint and a REST API
endpoint".
"""

from __future__ import annotations

from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING

import msgspec

from rucket.model.buckets.configurations import WEBSITE, WebsiteConfiguration, find_configuration
from rucket.model.errors import MethodNotAllowed, NoSuchBucket, NoSuchWebsiteConfiguration, S3Error
from rucket.service.index_prefetch import prefetch, read_index
from rucket.service.s3.buckets import existing_bucket
from rucket.service.s3.versions import accessible_metadata
from rucket.state.rows import find_object
from rucket.wire.http.headers import REDIRECT_LOCATION
from rucket.wire.s3.objects.object_request import existing_object_access, prefetch_rows
from rucket.wire.s3.operations.get_object import get_object, head_object
from rucket.wire.s3.protocol.addresses import scheme_of
from rucket.wire.s3.protocol.error_document import status_of
from rucket.wire.s3.protocol.header_text import decode_text
from rucket.wire.s3.protocol.operation import S3Response
from rucket.wire.s3.website.error_pages import error_headers, error_page
from rucket.wire.s3.website.redirects import find_rule, path_of, quote_url, redirected_path

if TYPE_CHECKING:
    from rucket.model.buckets.configurations import RoutingRule
    from rucket.model.records import BucketInfo
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext
    from rucket.wire.s3.protocol.operation import S3Request

_METHODS = ("GET", "HEAD")
_OK = 200
_MOVED_PERMANENTLY = 301
_FOUND = 302
_FOUND_HEADERS = (("x-amz-error-code", "Found"), ("x-amz-error-message", "Resource Found"))
_CLIENT_ERRORS = range(400, 500)
_CONDITION_AND_RANGE_HEADERS = frozenset(
    {"if-match", "if-modified-since", "if-none-match", "if-range", "if-unmodified-since", "range"}
)


async def serve_page(request: S3Request, context: ServiceContext, raw_query: str) -> S3Response:
    """Serves a website request.

    Args:
        request: an anonymous request without query parameters.
        raw_query: the original query, which redirects preserve.

    Raises:
        MethodNotAllowed: the method is not GET or HEAD.
        NoSuchBucket, NoSuchWebsiteConfiguration: the website does not exist.
        S3Error: the page is missing or not public. The caller then uses `serve_error`.
    """
    if request.method not in _METHODS:
        raise MethodNotAllowed(Method=request.method, ResourceType="OBJECT")
    bucket, website = _find_website(request, context)
    key = request.key or ""
    redirect_all = website.redirect_all_requests_to
    if redirect_all is not None:
        scheme = redirect_all.protocol or scheme_of(request, context.settings)
        query = f"?{quote_url(raw_query)}" if raw_query else ""
        return _redirect(f"{scheme}://{redirect_all.host_name}{path_of(key)}{query}")
    if (rule := find_rule(website, key, None)) is not None:
        return _redirect_by_rule(rule, request, context)
    assert website.index_document is not None, (
        "a website has an index document unless it redirects all requests"
    )
    index = website.index_document.suffix
    is_folder = not key or key.endswith("/")
    try:
        return await _serve_object(request, context, bucket, f"{key}{index}" if is_folder else key)
    except S3Error as error:
        if not is_folder and await _is_folder_without_slash(
            request, context, bucket, f"{key}/{index}"
        ):
            return _redirect(f"{path_of(key)}/", _FOUND, *_FOUND_HEADERS)
        if (rule := find_rule(website, key, status_of(error))) is not None:
            return _redirect_by_rule(rule, request, context)
        raise


async def serve_error(
    request: S3Request, context: ServiceContext, error: S3Error, host_id: str
) -> S3Response:
    """Serves the website's error document if it has one, or else S3's default error page.

    Args:
        request: see `serve_page`.
    """
    status = status_of(error)
    found = None
    if request.method in _METHODS and status in _CLIENT_ERRORS:
        with suppress(NoSuchBucket, NoSuchWebsiteConfiguration):
            found = _find_website(request, context)
    if found is None or found[1].error_document is None:
        return error_page(error, request.request_id, host_id)
    bucket, document = found[0], found[1].error_document
    headers = {
        name: value
        for name, value in request.headers.items()
        if name not in _CONDITION_AND_RANGE_HEADERS
    }
    object_request = msgspec.structs.replace(request, headers=headers)
    try:
        response = await _serve_object(object_request, context, bucket, document.key)
    except S3Error as document_error:
        return error_page(error, request.request_id, host_id, document_error)
    if response.status == _OK:
        response.status = status
    response.headers += error_headers(error)
    return response


def _find_website(
    request: S3Request, context: ServiceContext
) -> tuple[BucketInfo, WebsiteConfiguration]:
    name = request.bucket or ""
    bucket = context.index.read(lambda snapshot: existing_bucket(snapshot, name))
    website = find_configuration(bucket, WEBSITE, WebsiteConfiguration)
    if website is None:
        raise NoSuchWebsiteConfiguration(BucketName=name)
    return bucket, website


async def _serve_object(
    request: S3Request, context: ServiceContext, bucket: BucketInfo, key: str
) -> S3Response:
    """Serves an object like a normal GET or HEAD. If the object has a redirect location, returns
    the redirect and ignores conditions and ranges.
    """
    object_request = msgspec.structs.replace(request, key=key)
    access = existing_object_access(object_request, "GetObject")
    await prefetch(context, partial(prefetch_rows, object_request))
    metadata = await context.index.look_up(
        lambda snapshot: accessible_metadata(snapshot, access, bucket, None)
    )
    location = metadata.content_headers.get(REDIRECT_LOCATION)
    if location is not None:
        return _redirect(quote_url(decode_text(location)))
    return await (head_object if request.method == "HEAD" else get_object)(object_request, context)


async def _is_folder_without_slash(
    request: S3Request, context: ServiceContext, bucket: BucketInfo, index: str
) -> bool:
    """Whether the URL refers to a folder but lacks the trailing slash. This is the case if the key
    does not exist but a readable index document exists under it.
    """
    access = existing_object_access(msgspec.structs.replace(request, key=index), "GetObject")

    def find(snapshot: Snapshot) -> bool:
        if find_object(snapshot, bucket.bucket_id, request.key or "") is not None:
            return False
        with suppress(S3Error):
            accessible_metadata(snapshot, access, bucket, None)
            return True
        return False

    return await read_index(context, find)


def _redirect_by_rule(rule: RoutingRule, request: S3Request, context: ServiceContext) -> S3Response:
    scheme = rule.redirect.protocol or scheme_of(request, context.settings)
    host = rule.redirect.host_name or request.host
    path = redirected_path(rule, request.key or "")
    status = rule.redirect.http_redirect_code or _MOVED_PERMANENTLY
    return _redirect(f"{scheme}://{host}{path}", status)


def _redirect(
    location: str, status: int = _MOVED_PERMANENTLY, *extra_headers: tuple[str, str]
) -> S3Response:
    return S3Response(status, [("location", location), *extra_headers])
