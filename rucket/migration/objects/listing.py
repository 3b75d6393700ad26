"""Parses the pages of a source's listing."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING, Final, NamedTuple

import msgspec

from rucket.migration.objects.connection import fields_of
from rucket.wire.s3_client.paging import IncompleteListingError, decode_key

if TYPE_CHECKING:
    from rucket.wire.xml.reader import Element

NULL_VERSION: Final = "null"
VERSIONS_ROOTS: Final = frozenset({"ListVersionsResult", "ListObjectVersionsResult"})
ADDED_MARKER_PREFIX: Final = "rucket-deleted-"
"""Starts the ID of a delete marker that the import has added, because the source has no markers."""

_ENTRIES: Final = frozenset({"Version", "DeleteMarker", "Contents"})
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
    return (time.replace(tzinfo=time.tzinfo or UTC) - _EPOCH) // _MILLISECOND


def bare_etag(text: str) -> str:
    """Removes the quotes from an ETag, and the weakness indicator that some proxies add."""
    return text.strip().removeprefix("W/").strip('"')


def parse_page(root: Element) -> Page:
    """Parses a page of ListObjectVersions, ListObjectsV2 or ListObjects.

    Raises:
        IncompleteListingError: The document is not a valid listing.
    """
    fields = fields_of(root)
    has_versions = root.name in VERSIONS_ROOTS
    if not (has_versions or root.name == "ListBucketResult"):
        raise IncompleteListingError(f"the response <{root.name}> is not a listing of all keys")
    # A key that is not UTF-8 cannot be requested later, so the pass names it as unreadable.
    decode = decode_key if fields.get("EncodingType") == "url" else str
    entries, folders = [], []
    for child in root.children:
        if child.name in _ENTRIES:
            entry = fields_of(child)
            try:
                entries.append(_parse_entry(decode(entry["Key"]), child.name, entry))
            except (KeyError, ValueError, OverflowError) as error:
                raise IncompleteListingError(
                    f"the entry for {entry.get('Key')!r} has a missing or invalid field: {error}"
                ) from error
        elif child.name == "CommonPrefixes":
            folders += [decode(each.text) for each in child.children]
    return Page(entries, fields, folders, has_versions)


def _parse_entry(key: str, kind: str, entry: dict[str, str]) -> Listed:
    is_marker = kind == "DeleteMarker"
    size_bytes = 0 if is_marker else int(entry["Size"])
    if not key or not 0 <= size_bytes <= _SIZE_BYTES_MAX:
        raise ValueError("'Size'" if key else "'Key'")
    return Listed(
        key,
        entry.get("VersionId") or NULL_VERSION,
        max(0, parse_time_ms(entry["LastModified"])),
        entry.get("IsLatest", "true").strip().lower() == "true",
        is_marker,
        size_bytes,
        "" if is_marker else bare_etag(entry.get("ETag", "")),
    )
