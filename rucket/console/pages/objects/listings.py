"""Reads S3 listings."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple
from urllib.parse import unquote_plus

from rucket.console.api import ApiError

if TYPE_CHECKING:
    from collections.abc import Mapping
    from xml.etree.ElementTree import Element

    from rucket.console.page import Page

_FORBIDDEN = 403


class Entry(NamedTuple):
    """An object, a version or a delete marker."""

    key: str
    size_bytes: int
    modified: str
    storage_class: str
    etag: str
    version: str
    is_latest: bool
    is_delete_marker: bool


class Listing(NamedTuple):
    """A page of a listing. `next_query` has the query parameters of the next page, if any."""

    folders: list[str]
    entries: list[Entry]
    next_query: dict[str, str]


async def list_objects(
    page: Page,
    prefix: str,
    limit: int,
    *,
    delimiter: str | None = None,
    after: str | None = None,
    start_after: str | None = None,
) -> Listing:
    """Lists current objects. `after` is a continuation token."""
    query = {
        "list-type": 2,
        "continuation-token": after or None,
        "start-after": start_after or None,
    }
    root = await _list(page, prefix, limit, delimiter, query)
    token = root.findtext("NextContinuationToken")
    return _listing(root, {"after": token} if token else {})


async def list_versions(
    page: Page,
    prefix: str,
    limit: int,
    *,
    delimiter: str | None = None,
    after: str | None = None,
    after_version: str | None = None,
    latest_only: bool = False,
) -> Listing:
    """Lists versions and delete markers. `after` is a key."""
    query = {"versions": "", "key-marker": after, "version-id-marker": after_version}
    query["x-rucket-latest"] = "true" if latest_only else None
    root = await _list(page, prefix, limit, delimiter, query)
    next_query = {
        "after": unquote_plus(root.findtext("NextKeyMarker", "")),
        "after_version": root.findtext("NextVersionIdMarker", ""),
    }
    return _listing(root, next_query if root.findtext("IsTruncated") == "true" else {})


async def versioning_of(page: Page) -> str | None:
    """Returns the bucket's versioning state, or None if the user may not read it."""
    try:
        reply = await page.api.s3("GET", page.params["bucket"], query={"versioning": ""})
    except ApiError as error:
        if error.status != _FORBIDDEN:
            raise
        return None
    return reply.xml.findtext("Status", "")


async def _list(
    page: Page,
    prefix: str,
    limit: int,
    delimiter: str | None,
    extra_query: Mapping[str, str | int | None],
) -> Element:
    query = {"prefix": prefix, "delimiter": delimiter, "max-keys": limit, "encoding-type": "url"}
    return (await page.api.s3("GET", page.params["bucket"], query={**query, **extra_query})).xml


def _listing(root: Element, next_query: dict[str, str]) -> Listing:
    folders = [unquote_plus(each.text or "") for each in root.findall("CommonPrefixes/Prefix")]
    entries = [
        Entry(
            unquote_plus(each.findtext("Key", "")),
            int(each.findtext("Size", "0")),
            each.findtext("LastModified", ""),
            each.findtext("StorageClass", ""),
            each.findtext("ETag", ""),
            each.findtext("VersionId", ""),
            is_latest=each.findtext("IsLatest") != "false",
            is_delete_marker=each.tag == "DeleteMarker",
        )
        for each in root
        if each.tag in {"Contents", "Version", "DeleteMarker"}
    ]
    return Listing(folders, entries, next_query)
