"""Reads a bucket of the source store. This module sends only GET and HEAD requests."""

from __future__ import annotations

from contextlib import suppress
from http import HTTPStatus
from itertools import product
from typing import TYPE_CHECKING, Final

from rucket.migration.objects.connection import (
    RejectedError,
    TransientError,
    fields_of,
    nested_fields,
)
from rucket.migration.objects.listing import (
    NULL_VERSION,
    VERSIONS_ROOTS,
    bare_etag,
    parse_page,
    parse_time_ms,
)
from rucket.model.errors import OperatingError
from rucket.model.imports import ImportedPart, UpdateVersion
from rucket.model.records import Retention
from rucket.wire.http.timestamps import parse_http_date
from rucket.wire.s3_client.listing_progress import IncompleteListingError, ListingProgress

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from rucket.migration.objects.connection import S3Connection
    from rucket.migration.objects.listing import Listed, Page
    from rucket.migration.objects.report import Options
    from rucket.model.imports import StoredVersion
    from rucket.ports.http_streams import StreamedResponse
    from rucket.wire.xml.reader import Element

_BEFORE_SLASH: Final = tuple(map(chr, range(ord(" "), ord("/"))))
_FIRST_ENTRY: Final = {"encoding-type": "url", "max-keys": "1"}
_ABSENT_CODES: Final = frozenset({"NoSuchKey", "NoSuchVersion"})
_UNSET_CODES: Final = frozenset(
    """
    NoSuchObjectLockConfiguration ObjectLockConfigurationNotFoundError NoSuchObjectLegalHold
    NoSuchTagSet
    """.split()
)


class UncopyableError(Exception):
    """A version cannot be copied until an operator intervenes."""


class ChangedError(Exception):
    """The source does not return the version that it has listed."""


async def list_buckets(connection: S3Connection) -> list[str]:
    """Returns the names of a store's buckets."""
    names: set[str] = set()
    query: dict[str, str] = {}
    while True:
        try:
            page = await connection.document("", query)
        except RejectedError as error:
            raise OperatingError(
                f"cannot list the buckets: {error}. Check the key, or name the buckets"
            ) from error
        new = {each.get("Name", "") for each in nested_fields(page, "Buckets", "Bucket")} - names
        names |= new
        token = fields_of(page).get("ContinuationToken")
        if not token:
            return sorted(names - {""})
        if not new:
            raise OperatingError(f"{connection.url} repeats its bucket listing. Name the buckets")
        query = {"continuation-token": token}


class SourceBucket:
    """A bucket of the source. Call `inspect` first.

    Attributes:
        versioning: ``Enabled``, ``Suspended``, an empty string, or None if it is unknown.
        has_locks: Whether Object Lock is enabled, or None if it is unknown.
    """

    def __init__(self, connection: S3Connection, name: str, options: Options) -> None:
        self.connection = connection
        self.name = name
        self.versioning: str | None = None
        self.has_locks: bool | None = None
        self.has_version_ids = False
        self.lists_versions = True
        self.supports_tags = True
        self._options = options

    @property
    def is_minio(self) -> bool:
        """Whether the store identifies itself as MinIO."""
        return (self.connection.product or "").startswith("MinIO")

    async def inspect(self) -> None:
        """Reads the bucket's settings, and checks that the bucket can be listed."""
        self.versioning = await self._setting("versioning", "Status")
        lock = await self._setting("object-lock", "ObjectLockEnabled")
        self.has_locks = None if lock is None and self.versioning != "" else lock == "Enabled"
        try:
            root = await self.connection.document(self.name, {"versions": "", **_FIRST_ENTRY})
            self.lists_versions = root.name in VERSIONS_ROOTS
        except RejectedError as error:
            if self.versioning != "" and not error.is_unsupported:
                raise OperatingError(
                    f"cannot list the versions: {error}. The key needs s3:ListBucketVersions"
                ) from error
            self.lists_versions = False
        if not self.lists_versions:
            if self.versioning:
                raise OperatingError("the bucket is versioned, but the source lists no versions")
            await self.connection.document(self.name, {"list-type": "2", **_FIRST_ENTRY})

    async def _setting(self, name: str, element: str) -> str | None:
        try:
            return fields_of(await self.connection.document(self.name, {name: ""})).get(element, "")
        except RejectedError as error:
            if error.code == "NoSuchBucket" or error.status < HTTPStatus.BAD_REQUEST:
                raise
            return "" if error.is_unsupported or error.status == HTTPStatus.NOT_FOUND else None

    async def list_into(self, record: Callable[[list[Listed]], int]) -> None:
        """Passes each page to `record`, which returns the number of new entries."""
        folders: dict[str, None] = {}
        try:
            last_key = await self._list_prefix("", record, folders)
            # SeaweedFS visits the folder a/ before the key a.b, which sorts earlier. If a page ends
            # inside the folder, the next page therefore skips that key.
            done_count = 0
            while pending := list(folders)[done_count:]:
                done_count += len(pending)
                for folder, character in product(pending, _BEFORE_SLASH):
                    await self._list_prefix(folder + character, record, folders)
            if self._options.finishes and last_key:
                after = {"key-marker" if self.lists_versions else "start-after": last_key}
                if record((await self._page(after)).entries):
                    raise OperatingError(
                        f"the source has more keys after the end of its listing at {last_key!r}. "
                        "Stop all writers, and run the command again"
                    )
        except (IncompleteListingError, RejectedError, TransientError) as error:
            raise OperatingError(f"the source's listing is incomplete: {error}") from error

    async def _list_prefix(
        self, prefix: str, record: Callable[[list[Listed]], int], folders: dict[str, None]
    ) -> str:
        """Returns the greatest key. Adds the folders in which SeaweedFS ends a page."""
        progress, last_key = ListingProgress(), ""
        marker: dict[str, str] | None = {}
        while marker is not None:
            entries, marker = await self._page({"prefix": prefix, **marker} if prefix else marker)
            new_count = record(entries)
            last_key = max([last_key, *(each.key for each in entries)])
            self.has_version_ids |= any(each.version_id != NULL_VERSION for each in entries)
            if marker is not None:
                progress.advance(marker, has_new_entries=bool(entries if prefix else new_count))
                if (self.connection.product or "").startswith("SeaweedFS"):
                    folder = marker.get("key-marker", "")
                    while folder := folder.rpartition("/")[0]:
                        folders[folder] = None
        return last_key

    async def _page(self, marker: Mapping[str, str]) -> Page:
        kind = {"versions": ""} if self.lists_versions else {"list-type": "2"}
        query = {**kind, "encoding-type": "url", "max-keys": str(self._options.page_size), **marker}
        return parse_page(await self.connection.document(self.name, query))

    def _locate(self, version: Listed | StoredVersion, **query: str) -> tuple[str, dict[str, str]]:
        if self.versioning or self.has_version_ids or version.version_id != NULL_VERSION:
            query["versionId"] = version.version_id
        return f"{self.name}/{version.key}", query

    async def open(self, version: Listed, span: range | None = None) -> StreamedResponse:
        """Starts to read a version or a range of its bytes, without retries."""
        size = str(version.size_bytes if span is None else len(span))
        headers = {"x-amz-checksum-mode": "ENABLED"}
        if span is not None and len(span) != version.size_bytes:
            headers = {"range": f"bytes={span.start}-{span.stop - 1}"}
        # Some stores decompress an object with a Content-Encoding unless the client accepts gzip.
        for encoding in ("identity", "gzip"):
            headers["accept-encoding"] = encoding
            try:
                response = await self.connection.open("GET", *self._locate(version), headers)
            except RejectedError as error:
                raise _read_error(error) from error
            etag = bare_etag(response.headers.get("etag", version.etag))
            if version.etag in (etag, "") and response.headers.get("content-length", size) == size:
                return response
            response.close()
        raise ChangedError("the source returns another ETag or size than it has listed")

    async def read_attributes(
        self, version: Listed, headers: Mapping[str, str] | None, stored: StoredVersion | None
    ) -> UpdateVersion:
        """Returns a version's tags and locks. Values that are not read are taken from `stored`.

        S3 silently omits the headers that the caller may not read. A missing header therefore
        proves nothing, except for MinIO's tag count.
        """
        tags, retention, hold = (
            (stored.tags, stored.retention, stored.legal_hold) if stored else ({}, None, None)
        )
        if headers is not None and self.is_minio and "x-amz-tagging-count" not in headers:
            tags = {}
        elif self.supports_tags and not self._options.skips_tags:
            found = await self._subresource(version, "tagging", "Tagging", "--skip-tags")
            if self.supports_tags:
                entries = nested_fields(found, "TagSet", "Tag") if found else []
                tags = {each.get("Key", ""): each.get("Value", "") for each in entries}
        if self.has_locks is not False and not self._options.skips_locks:
            found = await self._subresource(version, "retention", "Retention", "--skip-locks")
            retention = _parse_retention(fields_of(found)) if found else None
            found = await self._subresource(version, "legal-hold", "LegalHold", "--skip-locks")
            hold = {"ON": True, "OFF": False}.get(
                fields_of(found).get("Status", "") if found else ""
            )
        return UpdateVersion(version.key, version.version_id, tags, retention, hold)

    async def _subresource(
        self, version: Listed, name: str, root: str, flag: str
    ) -> Element | None:
        """Returns None if the version has no such setting."""
        try:
            document = await self.connection.document(*self._locate(version, **{name: ""}))
        except RejectedError as error:
            if name == "tagging" and error.is_unsupported:
                self.supports_tags = False
                return None
            has_no_lock = name != "tagging" and not self.has_locks
            if error.code in _UNSET_CODES or (
                has_no_lock and (error.is_unsupported or error.code == "InvalidRequest")
            ):
                return None
            if error.code in _ABSENT_CODES:
                raise ChangedError(str(error)) from error
            raise UncopyableError(
                f"GetObject{root} failed: {error}. Allow this request, or pass {flag}"
            ) from error
        if root not in document.name:
            raise UncopyableError(f"GetObject{root} returned <{document.name}>. Pass {flag}")
        return document

    async def read_parts(self, version: Listed, count: int) -> tuple[ImportedPart, ...]:
        """Returns the parts of a multipart version, or nothing if the source hides them."""
        for read in (self._parts_from_attributes, self._parts_from_headers):
            with suppress(RejectedError, KeyError, ValueError):
                sizes = await read(version, count)
                if len(sizes) == count and sum(sizes.values()) == version.size_bytes:
                    if self.is_minio:  # Its readers address parts by position, despite any gaps.
                        sizes = {n: sizes[old] for n, old in enumerate(sorted(sizes), 1)}
                    return tuple(ImportedPart(*each) for each in sorted(sizes.items()))
        return ()

    async def _parts_from_attributes(self, version: Listed, count: int) -> dict[int, int]:
        sizes: dict[int, int] = {}
        headers = {"x-amz-object-attributes": "ObjectParts"}
        while len(sizes) < count:
            page = await self.connection.document(*self._locate(version, attributes=""), headers)
            parts = nested_fields(page, "ObjectParts", "Part")
            new = {int(each["PartNumber"]): int(each["Size"]) for each in parts}
            if new.keys() <= sizes.keys():
                break
            sizes |= new
            headers["x-amz-part-number-marker"] = str(max(sizes))
        return sizes

    async def _parts_from_headers(self, version: Listed, count: int) -> dict[int, int]:
        sizes, left_bytes = {}, version.size_bytes
        for number in range(1, count):
            location = self._locate(version, partNumber=str(number))
            response = await self.connection.call("HEAD", *location)
            sizes[number] = int(response.headers["content-length"])
            left_bytes -= sizes[number]
            if left_bytes < 0 or (not left_bytes and response.status == HTTPStatus.OK):
                return {}  # The store ignores the part number.
        return sizes | {count: left_bytes}

    async def is_absent(self, version: StoredVersion) -> bool:
        """Returns whether a direct request proves that the source no longer has a version.

        The request is a GET, because a response to HEAD has no error code. Any proxy or missing
        bucket could cause its status 404.

        Raises:
            ChangedError: The key has been written again since the listing.
        """
        headers = {"range": "bytes=0-0"} if version.size_bytes else {}
        try:
            response = await self.connection.retry(
                lambda: self.connection.open("GET", *self._locate(version), headers)
            )
        except RejectedError as error:
            is_marker = error.headers.get("x-amz-delete-marker") == "true"
            if is_marker or error.status == HTTPStatus.METHOD_NOT_ALLOWED:
                return False
            if error.status != HTTPStatus.NOT_FOUND or error.code not in _ABSENT_CODES:
                raise
            if version.is_delete_marker and error.code == "NoSuchKey":
                return await self._is_marker_absent(version)
            return True
        response.close()
        modified_ms = parse_http_date(response.headers.get("last-modified", "")) or 0
        if version.version_id == NULL_VERSION and modified_ms > version.modified_ms:
            raise ChangedError("the source has a newer object, which it has not listed")
        return False

    async def _is_marker_absent(self, version: StoredVersion) -> bool:
        """Checks the key's own listing, because SeaweedFS reports NoSuchKey for every marker.

        If that listing makes the key readable, the source must really serve the key.
        """
        progress, current = ListingProgress(), None
        marker: dict[str, str] | None = {}
        try:
            while marker is not None:
                entries, marker = await self._page({"prefix": version.key, **marker})
                own = [each for each in entries if each.key == version.key]
                if any(each.version_id == version.version_id for each in own):
                    return False
                current = next((each for each in own if each.is_latest), current)
                current = current or next(iter(own), None)
                if marker is None or (entries and not own):
                    break
                progress.advance(marker, has_new_entries=bool(own))
        except IncompleteListingError as error:
            raise TransientError(f"the key's listing is incomplete: {error}") from error
        if current is None or current.is_delete_marker:
            return True
        try:
            await self.connection.call("HEAD", f"{self.name}/{version.key}", {})
        except RejectedError as error:
            if error.status != HTTPStatus.NOT_FOUND:
                raise
            return False
        return True


def _read_error(error: RejectedError) -> Exception:
    if error.code in {*_ABSENT_CODES, "InvalidRange", "MethodNotAllowed"}:
        return ChangedError(f"the version is listed, but {error}")
    if error.code == "InvalidObjectState":
        return UncopyableError("the version is archived. Restore it in the source")
    if error.status == HTTPStatus.BAD_REQUEST and "encrypt" in str(error).lower():
        return UncopyableError(f"the version needs its owner's encryption key (SSE-C): {error}")
    return error


def _parse_retention(fields: Mapping[str, str]) -> Retention | None:
    if not fields.get("Mode"):
        return None
    try:
        return Retention(fields["Mode"].upper(), parse_time_ms(fields.get("RetainUntilDate", "")))
    except ValueError as error:
        raise UncopyableError(f"the retention date is invalid: {error}") from error
