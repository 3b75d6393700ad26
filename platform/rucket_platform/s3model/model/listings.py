"""The model of listing objects, versions and uploads.

A page may be shorter than its limit, and its markers are opaque. The model therefore computes all
entries that remain, and requires that each page is the start of that sequence.
"""

from __future__ import annotations

from itertools import pairwise
from typing import TYPE_CHECKING, Any

from rucket_platform.s3model.model import timestamps
from rucket_platform.s3model.model.state import Cursor, Upload, Version

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from rucket_platform.s3model.model.exchange import Exchange
    from rucket_platform.s3model.model.state import Bucket

_PAGE_SIZE_MAX = 1000
_EMPTY_PAGES_MAX = 20
# The fields that hold entries, and the parameters that request a further page.
_LAYOUTS: dict[str, tuple[tuple[str, ...], tuple[str, ...]]] = {
    "ListObjects": (("Contents",), ("Marker",)),
    "ListObjectsV2": (("Contents",), ("ContinuationToken",)),
    "ListObjectVersions": (("Versions", "DeleteMarkers"), ("KeyMarker", "VersionIdMarker")),
    "ListMultipartUploads": (("Uploads",), ("KeyMarker", "UploadIdMarker")),
}


def _start(bucket: Bucket, exchange: Exchange) -> Cursor:
    """Return the position after which the page starts."""
    given, operation = exchange.given, exchange.call.operation
    cursor, bucket.cursor = bucket.cursor, None
    if cursor and cursor.operation == operation and cursor.markers.items() <= given.items():
        return cursor
    name = given.get("Marker") or given.get("StartAfter") or given.get("KeyMarker") or ""
    exchange.variant = "start" if name else "no-keys" if given.get("MaxKeys") == 0 else ""
    return Cursor(operation, {}, name)


def _remaining[Item: Version | Upload](
    given: dict[str, Any], items: Iterable[Item], start: Cursor
) -> list[tuple[str, Item | None]]:
    """Return the entries after `start`. A common prefix has no item."""
    prefix, delimiter = given.get("Prefix", ""), given.get("Delimiter", "")
    entries: list[tuple[str, Item | None]] = []
    # Python orders strings by code point, which is the order of their UTF-8 bytes.
    for item in sorted(items, key=lambda item: item.key):
        if not item.key.startswith(prefix):
            continue
        if delimiter and (end := item.key.find(delimiter, len(prefix))) >= 0:
            name = item.key[: end + len(delimiter)]
            if name > start.name and entries[-1:] != [(name, None)]:
                entries.append((name, None))
        elif item.key > start.name or (
            item.key == start.name and start.listed is not None and item not in start.listed
        ):
            entries.append((item.key, item))
    return entries


def _page[Item: Version | Upload](
    bucket: Bucket, exchange: Exchange, items: Iterable[Item]
) -> list[Item] | None:
    """Check the keys, prefixes and paging. Return the page's items, or None if they differ."""
    given, operation, start = exchange.given, exchange.call.operation, _start(bucket, exchange)
    if not exchange.succeeded(200):
        return None
    tables, marker_names = _LAYOUTS[operation]
    remaining = _remaining(given, items, start)
    limit = min(given.get("MaxKeys", given.get("MaxUploads", _PAGE_SIZE_MAX)), _PAGE_SIZE_MAX)
    count = sum(len(exchange.found(table) or ()) for table in (*tables, "CommonPrefixes"))
    is_truncated = exchange.found("IsTruncated")
    if count > limit:
        exchange.report("list-paging", f"the page has {count} entries, but the limit is {limit}")
    page = remaining[: count if is_truncated else max(count, limit)]
    listed = [item for _, item in page if item is not None]
    rule = "list-uploads" if tables == ("Uploads",) else "list-keys"
    columns = [
        (rule, table, "Key", [item.key for item in listed if _table_of(item, tables) == table])
        for table in tables
    ]
    prefixes = [name for name, item in page if item is None]
    # A surplus prefix displaces a key, so it must be reported first.
    returned = {entry.get("Prefix") for entry in exchange.found("CommonPrefixes") or ()}
    place = 0 if returned - {name for name, _ in remaining} else len(columns)
    columns.insert(place, ("list-prefixes", "CommonPrefixes", "Prefix", prefixes))
    if not all(exchange.expect_column(one[0], (one[1],), *one[2:]) for one in columns):
        return None
    _check_echo(bucket, exchange, count)
    if limit and len(page) < len(remaining):
        exchange.expect("list-paging", "IsTruncated", True)  # noqa: FBT003 -- a value
    if limit and is_truncated:
        markers = {name: exchange.found(f"Next{name}") for name in marker_names}
        if operation == "ListObjects" and not given.get("Delimiter") and page:
            markers["Marker"] = markers["Marker"] or page[-1][0]
        if operation == "ListMultipartUploads" and page and page[-1][1] is None:
            # Amazon documents a marker, but its recorded page with a common prefix has none.
            markers["KeyMarker"] = markers["KeyMarker"] or page[-1][0]
        name = page[-1][0] if page else start.name
        seen = {item for item in listed if item.key == name}
        cursor = Cursor(
            operation,
            {name: value for name, value in markers.items() if value},
            name,
            frozenset(seen).union(start.listed or ()) if page else start.listed,
            0 if page else start.empty_pages + 1,
        )
        if not markers[marker_names[0]] or cursor.empty_pages > _EMPTY_PAGES_MAX:
            exchange.report("list-paging", "the page is truncated, but leads to no further entry")
        else:
            bucket.cursor = cursor
    return listed


def _table_of(item: Version | Upload, tables: Sequence[str]) -> str:
    return tables[-1] if isinstance(item, Version) and item.is_marker else tables[0]


def _check_echo(bucket: Bucket, exchange: Exchange, count: int) -> None:
    given, operation = exchange.given, exchange.call.operation
    exchange.expect("list-echo", "Bucket" if "Uploads" in operation else "Name", bucket.name)
    for name in ("Prefix", "Delimiter", "StartAfter", "ContinuationToken"):
        if given.get(name) and (name != "StartAfter" or "ContinuationToken" not in given):
            exchange.expect("list-echo", name, given[name])
    if "MaxKeys" in given:
        exchange.expect("list-echo", "MaxKeys", given["MaxKeys"], min(given["MaxKeys"], 1000))
    if operation == "ListObjectsV2":
        exchange.expect("list-echo", "KeyCount", count)


def _check_entries(exchange: Exchange, table: str, versions: Sequence[Version]) -> None:
    for index, version in enumerate(versions):
        timestamps.check(exchange, (table, index, "LastModified"), version.timing, "listing")
        if not version.is_marker:
            storage_class = version.properties.storage_class
            exchange.expect("list-fields", (table, index, "Size"), len(version.content.body))
            exchange.expect("list-fields", (table, index, "ETag"), version.etag)
            exchange.expect("storage-class", (table, index, "StorageClass"), storage_class)
        if exchange.given.get("FetchOwner") and not exchange.found(table, index, "Owner", "ID"):
            exchange.report("list-owner", f"{version.key!r} has no owner")


def list_objects(bucket: Bucket, exchange: Exchange) -> None:
    """Model ListObjects and ListObjectsV2."""
    objects = [version for key in bucket.versions if (version := bucket.current(key))]
    _check_entries(exchange, "Contents", _page(bucket, exchange, objects) or ())


def list_versions(bucket: Bucket, exchange: Exchange) -> None:
    """Model ListObjectVersions."""
    versions = [version for history in bucket.versions.values() for version in reversed(history)]
    page = _page(bucket, exchange, versions) or []
    for table in ("Versions", "DeleteMarkers") if page else ():
        listed = [one for one in page if one.is_marker == (table == "DeleteMarkers")]
        for index, version in enumerate(listed):
            version.id = version.id or exchange.found(table, index, "VersionId")
        ids, flags = [one.id for one in listed], [one is bucket.find(one.key) for one in listed]
        if exchange.expect_column("list-versions", (table,), "VersionId", ids):
            exchange.expect_column("list-versions", (table,), "IsLatest", flags)
            _check_entries(exchange, table, listed)
        else:
            bucket.cursor = None


def list_uploads(bucket: Bucket, exchange: Exchange) -> None:
    """Model ListMultipartUploads. Uploads of one key with equal start times have any order."""
    entries = exchange.found("Uploads") or []
    ranks = {entry.get("UploadId"): rank for rank, entry in enumerate(entries)}
    uploads = [upload for upload in bucket.uploads if upload.is_open]
    uploads.sort(key=lambda upload: ranks.get(upload.id, len(entries)))
    page = _page(bucket, exchange, uploads)
    if not page:
        return
    if not exchange.expect_column("list-uploads", ("Uploads",), "UploadId", [u.id for u in page]):
        bucket.cursor = None
        return
    for index, upload in enumerate(page):
        timestamps.check(exchange, ("Uploads", index, "Initiated"), upload.timing, "listing")
    for first, second in pairwise(entry for entry in entries if "Initiated" in entry):
        if first["Key"] == second["Key"] and first["Initiated"] > second["Initiated"]:
            exchange.report("upload-order", "a key's uploads are not in the order of their start")
