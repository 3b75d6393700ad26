"""Parses the pages of a source's listing."""

from __future__ import annotations

from contextlib import suppress
from datetime import UTC, datetime, timedelta
from typing import Final, NamedTuple
from xml.etree.ElementTree import Element, ParseError, XMLParser

import msgspec

from rucket.model.errors import MalformedXML
from rucket.wire.s3_client.paging import IncompleteListingError, decode_key

NULL_VERSION: Final = "null"
VERSIONS_ROOTS: Final = frozenset({"ListVersionsResult", "ListObjectVersionsResult"})
ADDED_MARKER_PREFIX: Final = "rucket-deleted-"
"""Starts the ID of a delete marker that the import has added, because the source has no markers."""

_ENTRIES: Final = frozenset({"Version", "DeleteMarker", "Contents"})
_TAGS_MAX: Final = 200_000
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_MILLISECOND: Final = timedelta(milliseconds=1)
_SIZE_BYTES_MAX: Final = 2**53


class Listed(msgspec.Struct, frozen=True, array_like=True):
    """A version or delete marker in the source's listing."""

    key: str
    version_id: str
    modified_ms: int
    is_latest: bool = True
    is_delete_marker: bool = False
    size_bytes: int = 0
    etag: str = ""


class Page(NamedTuple):
    """A page of a listing.

    Attributes:
        fields: The text of the top-level elements, from which `ListingCursor` takes the marker.
        folders: The common prefixes, if the request had a delimiter.
    """

    entries: list[Listed]
    fields: dict[str, str]
    folders: list[str]
    has_versions: bool


def parse_time_ms(text: str) -> int:
    """Parses an ISO 8601 time. Raises `ValueError` if it is invalid."""
    time = datetime.fromisoformat(text.strip())
    return ((time if time.tzinfo else time.replace(tzinfo=UTC)) - _EPOCH) // _MILLISECOND


def bare_etag(text: str) -> str:
    """Removes the quotes from an ETag, and the weakness indicator that some proxies add."""
    return text.strip().removeprefix("W/").strip('"')


def parse_page(body: bytes, root_name: str) -> Page:
    """Parses a page of ListObjectVersions, ListObjectsV2 or ListObjects.

    Raises:
        MalformedXML: The body is not a valid XML document.
        IncompleteListingError: The document is not a valid listing.
    """
    root = _parse_tree(body)
    has_versions = root_name in VERSIONS_ROOTS
    if not (has_versions or root_name == "ListBucketResult"):
        raise IncompleteListingError(f"the response <{root_name}> is not a listing of all keys")
    fields: dict[str, str] = {}
    groups: list[tuple[Element, str, str]] = []
    for child in root:
        namespace, brace, name = child.tag.rpartition("}")
        if name in _ENTRIES or name == "CommonPrefixes":
            groups.append((child, namespace + brace, name))
        else:
            fields[name] = child.text or ""
    # A key that is not UTF-8 cannot be requested later, so the pass names it as unreadable.
    decode = decode_key if fields.get("EncodingType") == "url" else str
    entries, folders = [], []
    for child, namespace, name in groups:
        if name == "CommonPrefixes":
            folders += [decode(each.text or "") for each in child]
            continue
        key = child.findtext(f"{namespace}Key", "")
        try:
            entries.append(_parse_entry(decode(key), child, namespace, name))
        except (ValueError, OverflowError) as error:
            raise IncompleteListingError(
                f"the entry for {key!r} has a missing or invalid field: {error}"
            ) from error
    return Page(entries, fields, folders, has_versions)


def _parse_tree(body: bytes) -> Element:
    """The server's own parser would triple the time that a listing adds to the downtime."""
    # Without a document type, there are no entities to expand.
    if b"<!DOCTYPE" in body or b"\0" in body or body.count(b"<") > _TAGS_MAX:
        raise MalformedXML
    for encoding in ("utf-8", None):  # Some stores declare another encoding, but send UTF-8.
        parser = XMLParser(encoding=encoding)  # noqa: S314 -- see above
        with suppress(ParseError, LookupError, ValueError):
            parser.feed(body)
            return parser.close()
    raise MalformedXML


def _parse_entry(key: str, entry: Element, namespace: str, kind: str) -> Listed:
    text, is_marker = entry.findtext, kind == "DeleteMarker"
    size_bytes = 0 if is_marker else int(text(f"{namespace}Size", ""))
    if not key or not 0 <= size_bytes <= _SIZE_BYTES_MAX:
        raise ValueError("'Size'" if key else "'Key'")
    return Listed(
        key,
        NULL_VERSION if kind == "Contents" else text(f"{namespace}VersionId") or NULL_VERSION,
        max(0, parse_time_ms(text(f"{namespace}LastModified", ""))),
        text(f"{namespace}IsLatest", "true").strip().lower() == "true",
        is_marker,
        size_bytes,
        "" if is_marker else bare_etag(text(f"{namespace}ETag", "")),
    )
