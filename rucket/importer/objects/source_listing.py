"""Sends the requests that reveal which versions a bucket of the source contains."""

from __future__ import annotations

from http import HTTPStatus
from itertools import pairwise
from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.importer.objects.connection import (
    RejectedError,
    TransientError,
    fields_of,
    nested_fields,
)
from rucket.importer.objects.listing import (
    ADDED_MARKER_PREFIX,
    NULL_VERSION,
    VERSIONS_ROOTS,
    Listed,
    bare_etag,
    parse_page,
)
from rucket.importer.objects.report import PAGE_SIZE
from rucket.importer.objects.source import ABSENT_CODES, ChangedError
from rucket.importer.objects.workers import run_all
from rucket.model.errors import OperatingError
from rucket.wire.http.timestamps import parse_http_date
from rucket.wire.s3_client.paging import IncompleteListingError, ListingCursor

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from rucket.importer.objects.connection import S3Connection
    from rucket.importer.objects.listing import Page
    from rucket.importer.objects.report import Options
    from rucket.importer.objects.source import SourceBucket
    from rucket.model.objects.imports import StoredVersion

_BUCKETS_PER_PAGE: Final = "1000"
_OVERLAPPING_PAGE_SIZE_MIN: Final = 4
_GOOGLE_VERSIONS: Final = {"x-amz-interop-list-objects-format": "enabled"}
"""Without this header, Google Cloud Storage lists generations in a format of its own."""


class Walk(NamedTuple):
    """Selects a listing and its page boundaries.

    Attributes:
        is_current: Whether to use ListObjectsV2 even if the source lists versions.
        is_shifted: Whether the first page is shorter, which moves all later boundaries.
        on_gap: If set, each page repeats the end of the previous page. The function receives the
            entry that a page has failed to repeat, and whether the marker was inside that key.
        key: If set, the listing ends after this key, and has no other keys.
    """

    prefix: str
    page_size: int
    is_current: bool = False
    is_shifted: bool = False
    on_gap: Callable[[Listed, bool], None] | None = None
    key: str = ""


async def list_buckets(connection: S3Connection) -> list[str]:
    """Returns the names of a store's buckets."""
    names: set[str] = set()
    # Amazon S3 requires a limit from accounts that may have more than 10,000 buckets.
    query = {"max-buckets": _BUCKETS_PER_PAGE}
    while True:
        try:
            page = await connection.document("", query)
        except RejectedError as error:
            if query and not names and error.status != HTTPStatus.FORBIDDEN:
                query = {}
                continue
            raise OperatingError(
                f"cannot list the buckets: {error}. Check the key, or name the buckets"
            ) from error
        new = {each.get("Name", "") for each in nested_fields(page, "Buckets", "Bucket")} - names
        names |= new
        token = fields_of(page).get("ContinuationToken")
        if not token and query and len(new) == int(_BUCKETS_PER_PAGE) == len(names):
            query = {}  # The store may have applied the limit without providing a token.
            continue
        if not token:
            return sorted(names - {""})
        if not new:
            raise OperatingError(f"{connection.url} repeats its bucket listing. Name the buckets")
        query["continuation-token"] = token


class SourceListing:
    """Lists a bucket of the source. Call `inspect` first."""

    def __init__(self, source: SourceBucket, options: Options) -> None:
        self.source = source
        self._options = options
        self._connection = source.connection
        self._headers: Mapping[str, str] = {}

    @property
    def is_versioned(self) -> bool:
        """Whether a key may have versions that ListObjectsV2 does not show."""
        source = self.source
        return source.lists_versions and (source.versioning != "" or source.has_version_ids)

    @property
    def lacks_markers(self) -> bool:
        """Whether the source deletes a key by making its last version noncurrent."""
        return bool(self._headers)

    async def inspect(self) -> None:
        """Reads the bucket's settings, and probes how the source lists the bucket."""
        source = self.source
        source.versioning = await self._setting("versioning", "Status")
        lock = await self._setting("object-lock", "ObjectLockEnabled")
        source.has_locks = None if lock is None and source.versioning != "" else lock == "Enabled"
        if self._options.is_current_only:
            source.omitted_versioning = source.versioning
            source.versioning, source.lists_versions = "", False
        await run_all(self._connection.tasks, self._probe_versions, self._probe_minio)

    async def _setting(self, name: str, element: str) -> str | None:
        try:
            document = await self._connection.document(self.source.name, {name: ""})
        except RejectedError as error:
            if error.code == "NoSuchBucket" or error.status < HTTPStatus.BAD_REQUEST:
                raise
            return "" if error.is_unsupported or error.status == HTTPStatus.NOT_FOUND else None
        return fields_of(document).get(element, "")

    async def _probe_versions(self) -> None:
        source = self.source
        if source.lists_versions:
            source.lists_versions = await self._lists_versions()
            if not source.lists_versions and source.versioning != "":
                self._headers = _GOOGLE_VERSIONS
                source.lists_versions = await self._lists_versions()
        if not source.lists_versions:
            self._headers = {}
            if source.versioning:
                raise OperatingError(
                    "the bucket is versioned, but the source lists no versions. To copy only the "
                    "current objects, pass --current-only"
                )
            await self.page(self._options.prefix, 1, {})

    async def _lists_versions(self) -> bool:
        query = self._query(self._options.prefix, 1, is_current=False)
        try:
            root = await self._connection.document(self.source.name, query, self._headers)
        except RejectedError as error:
            if self.source.versioning != "" and not error.is_unsupported:
                raise OperatingError(
                    f"cannot list the versions: {error}. The key needs s3:ListBucketVersions"
                ) from error
            return False
        return root.name in VERSIONS_ROOTS

    async def _probe_minio(self) -> None:
        """MinIO refuses a double slash with its own error code, which no proxy replaces."""
        query = self._query(f"{self._options.prefix}rucket//probe", 1, is_current=True)
        try:
            await self._connection.document(self.source.name, query)
        except RejectedError as error:
            self.source.is_minio = error.code.startswith("XMinio")

    def _query(self, prefix: str, size: int, *, is_current: bool) -> dict[str, str]:
        kind = {"list-type": "2"} if is_current else {"versions": ""}
        query = {**kind, "encoding-type": "url", "max-keys": str(size)}
        return query | {"prefix": prefix} if prefix else query

    async def page(
        self, prefix: str, size: int, more: Mapping[str, str], *, is_current: bool = False
    ) -> Page:
        """Requests one page. `more` has the marker or the delimiter."""
        source = self.source
        is_current = is_current or not source.lists_versions
        query = self._query(prefix, size, is_current=is_current) | dict(more)
        headers = {} if is_current else self._headers
        page = await self._connection.parsed(source.name, query, headers, parse_page)
        if page.folders and "delimiter" not in more:
            raise IncompleteListingError("the response has folders instead of all keys")
        if page.has_versions:
            source.has_version_ids |= any(each.version_id != NULL_VERSION for each in page.entries)
        return page

    async def walk(self, walk: Walk, record: Callable[[list[Listed], str], int]) -> None:
        """Passes each page to `record`, which returns the number of new entries.

        The second argument of `record` is the key at which a truncated page ends, or empty.
        """
        has_versions = self.source.lists_versions and not walk.is_current
        cursor, size = ListingCursor(has_versions=has_versions), walk.page_size
        if walk.on_gap is not None:
            size = max(size, _OVERLAPPING_PAGE_SIZE_MIN)
        elif walk.is_shifted:
            size = max(size, 2)
        anchor, overlaps = None, walk.on_gap is not None
        while (marker := cursor.marker) is not None:
            if walk.is_shifted and not marker:
                page = await self._short_first_page(walk, size)
            else:
                page = await self.page(walk.prefix, size, marker, is_current=walk.is_current)
            is_truncated = page.fields.get("IsTruncated", "").strip().lower() != "false"
            listed = page.entries
            if anchor and walk.on_gap and _omits(listed, anchor, is_truncated=is_truncated):
                walk.on_gap(anchor, "version-id-marker" in marker)
            wanted = [each for each in listed if _is_wanted(each.key, walk)]
            end = listed[-1].key if listed and is_truncated else ""
            new_count = record(wanted, end)
            if walk.key and any(each.key > walk.key or not wanted for each in listed):
                return
            overlaps &= bool(new_count or not listed)  # The source may ignore these markers.
            rewind, anchor = _rewind(listed, page.has_versions) if overlaps else (None, None)
            names = [(each.key, each.version_id) for each in listed]
            cursor.advance(page.fields, names, has_new_entries=bool(new_count), rewind=rewind)

    async def _short_first_page(self, walk: Walk, size: int) -> Page:
        """Returns a page that is shorter than usual, even if the source has a limit of its own."""
        wanted = size // 2 + size // 8
        page = await self.page(walk.prefix, wanted, {}, is_current=walk.is_current)
        count = len(page.entries)
        if 1 < count < wanted and page.fields.get("IsTruncated", "").strip().lower() == "true":
            return await self.page(walk.prefix, count // 2, {}, is_current=walk.is_current)
        return page

    async def current_etag(self, key: str, *, is_empty: bool, is_brief: bool = False) -> str | None:
        """Reads a key without a version ID. Returns None if the source reports that it is absent.

        The request is a GET, because a response to HEAD has no error code. Any proxy or missing
        bucket could cause its status 404.
        """
        path = f"{self.source.name}/{key}"
        try:
            headers = await self._read(path, {}, is_empty=is_empty, is_brief=is_brief)
        except RejectedError as error:
            if error.status == HTTPStatus.NOT_FOUND and error.code in ABSENT_CODES:
                return None
            raise
        return bare_etag(headers.get("etag", ""))

    async def _read(
        self, path: str, query: Mapping[str, str], *, is_empty: bool, is_brief: bool = False
    ) -> Mapping[str, str]:
        # nginx closes the connection if it must decompress a range.
        headers = {} if is_empty else {"range": "bytes=0-0", "accept-encoding": "gzip"}
        response = await self._connection.retry(
            lambda: self._connection.open("GET", path, query, headers), is_brief=is_brief
        )
        response.close()
        return response.headers

    async def is_absent(self, version: Listed | StoredVersion) -> bool:
        """Returns whether a direct request proves that the source no longer has a version.

        Raises:
            ChangedError: The key has been written again since the listing.
        """
        if version.is_delete_marker and version.version_id.startswith(ADDED_MARKER_PREFIX):
            return True
        path, query = self.source.locate(version)
        try:
            headers = await self._read(path, query, is_empty=not version.size_bytes)
        except RejectedError as error:
            is_marker = error.headers.get("x-amz-delete-marker") == "true"
            if query and (is_marker or error.status == HTTPStatus.METHOD_NOT_ALLOWED):
                return False
            if error.status != HTTPStatus.NOT_FOUND or error.code not in ABSENT_CODES:
                raise
            if version.is_delete_marker and error.code == "NoSuchKey":
                return await self._is_marker_absent(version)
            return True
        modified_ms = parse_http_date(headers.get("last-modified", "")) or 0
        if version.version_id == NULL_VERSION and modified_ms > version.modified_ms:
            raise ChangedError("the source has a newer object, which it has not listed")
        return False

    async def _is_marker_absent(self, version: Listed | StoredVersion) -> bool:
        """Checks the key's own listing, because SeaweedFS reports NoSuchKey for every marker.

        If that listing makes the key readable, the source must really serve the key.
        """
        current: Listed | None = None
        is_listed = False

        def record(own: list[Listed], _: str) -> int:
            nonlocal current, is_listed
            is_listed |= any(each.version_id == version.version_id for each in own)
            current = next((each for each in own if each.is_latest), current)
            current = current or next(iter(own), None)
            return len(own)

        try:
            await self.walk(Walk(version.key, PAGE_SIZE, key=version.key), record)
        except IncompleteListingError as error:
            raise TransientError(f"the key's listing is incomplete: {error}") from error
        if is_listed or current is None or current.is_delete_marker:
            return not is_listed
        return await self.current_etag(version.key, is_empty=not current.size_bytes) is not None


def _is_wanted(key: str, walk: Walk) -> bool:
    return key == walk.key if walk.key else key.startswith(walk.prefix)


def _rewind(
    entries: list[Listed],
    has_versions: bool,  # noqa: FBT001 -- passed from a field of the same name
) -> tuple[dict[str, str] | None, Listed | None]:
    """Returns a marker in the last quarter of a page, and an entry that must follow that marker."""
    # Some stores list a page's delete markers after its versions.
    for is_marker in (False, True):
        keys = [each.key for each in entries if each.is_delete_marker == is_marker]
        if any(a > b for a, b in pairwise(keys)):
            return None, None  # The import cannot predict what follows a marker.
    keys = sorted({each.key for each in entries})
    if len(keys) > 1:
        key = keys[-2 - (len(keys) - 2) // 4]
        anchor = next(each for each in entries if each.key == keys[-1])
        return {"key-marker" if has_versions else "start-after": key}, anchor
    alike = [each for each in entries if each.is_delete_marker == entries[-1].is_delete_marker]
    if len(alike) > 1:
        start = alike[-2 - (len(alike) - 2) // 4]
        return {"key-marker": start.key, "version-id-marker": start.version_id}, alike[-1]
    return None, None


def _omits(entries: list[Listed], anchor: Listed, *, is_truncated: bool) -> bool:
    if any((each.key, each.version_id) == (anchor.key, anchor.version_id) for each in entries):
        return False
    return not is_truncated or any(each.key >= anchor.key for each in entries)
