"""Parses the pages of a source's listing."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING, Final, NamedTuple
from urllib.parse import unquote_plus

import msgspec

from rucket.migration.objects.connection import fields_of
from rucket.wire.s3_client.listing_progress import IncompleteListingError

if TYPE_CHECKING:
    from rucket.wire.xml.reader import Element

NULL_VERSION: Final = "null"
VERSIONS_ROOTS: Final = frozenset({"ListVersionsResult", "ListObjectVersionsResult"})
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
    """The entries of a page. `marker` selects the next page, and is None on the last page."""

    entries: list[Listed]
    marker: dict[str, str] | None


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
        IncompleteListingError: The document is not a valid listing of a whole bucket.
    """
    fields = fields_of(root)
    has_versions = root.name in VERSIONS_ROOTS
    if not (has_versions or root.name == "ListBucketResult") or "CommonPrefixes" in fields:
        raise IncompleteListingError(f"the response <{root.name}> is not a listing of all keys")
    is_encoded = fields.get("EncodingType") == "url"

    def decode(key: str) -> str:
        # A key that is not UTF-8 cannot be requested later, so the pass names it as unreadable.
        return unquote_plus(key, errors="backslashreplace") if is_encoded else key

    entries = []
    for child in root.children:
        if child.name in _ENTRIES:
            entry = fields_of(child)
            try:
                entries.append(_parse_entry(decode(entry["Key"]), child.name, entry))
            except (KeyError, ValueError, OverflowError) as error:
                raise IncompleteListingError(
                    f"the entry for {entry.get('Key')!r} has a missing or invalid field: {error}"
                ) from error
    marker = {}
    if key := fields.get("NextKeyMarker"):
        marker["key-marker"] = decode(key)
        if version_id := fields.get("NextVersionIdMarker"):
            marker["version-id-marker"] = version_id
    elif token := fields.get("NextContinuationToken"):
        marker["continuation-token"] = token
    flag = fields.get("IsTruncated", "").strip().lower()
    if flag == "false" or not (flag or marker):
        return Page(entries, None)
    if entries and not marker and not has_versions:
        marker = dict.fromkeys(("marker", "start-after"), entries[-1].key)
    return Page(entries, marker)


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
