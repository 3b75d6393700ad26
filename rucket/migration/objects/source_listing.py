"""Finds out which versions a bucket of the source contains."""

from __future__ import annotations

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
    parse_page,
)
from rucket.migration.objects.source import ABSENT_CODES, ChangedError, SourceBucket
from rucket.model.errors import OperatingError
from rucket.wire.http.timestamps import parse_http_date
from rucket.wire.s3_client.listing_progress import IncompleteListingError, ListingProgress

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from rucket.migration.objects.connection import S3Connection
    from rucket.migration.objects.listing import Listed, Page
    from rucket.migration.objects.report import Options
    from rucket.model.imports import StoredVersion

_BEFORE_SLASH: Final = tuple(map(chr, range(ord(" "), ord("/"))))
_FIRST_ENTRY: Final = {"encoding-type": "url", "max-keys": "1"}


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


class SourceListing:
    """Lists a bucket of the source. Call `inspect` first."""

    def __init__(self, source: SourceBucket, options: Options) -> None:
        self._source = source
        self._options = options

    async def inspect(self) -> None:
        """Reads the bucket's settings, and checks that the bucket can be listed."""
        self._source.versioning = await self._setting("versioning", "Status")
        lock = await self._setting("object-lock", "ObjectLockEnabled")
        self._source.has_locks = (
            None if lock is None and self._source.versioning != "" else lock == "Enabled"
        )
        try:
            root = await self._source.connection.document(
                self._source.name, {"versions": "", **_FIRST_ENTRY}
            )
            self._source.lists_versions = root.name in VERSIONS_ROOTS
        except RejectedError as error:
            if self._source.versioning != "" and not error.is_unsupported:
                raise OperatingError(
                    f"cannot list the versions: {error}. The key needs s3:ListBucketVersions"
                ) from error
            self._source.lists_versions = False
        if not self._source.lists_versions:
            if self._source.versioning:
                raise OperatingError("the bucket is versioned, but the source lists no versions")
            await self._source.connection.document(
                self._source.name, {"list-type": "2", **_FIRST_ENTRY}
            )

    async def _setting(self, name: str, element: str) -> str | None:
        try:
            return fields_of(
                await self._source.connection.document(self._source.name, {name: ""})
            ).get(element, "")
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
                after = {"key-marker" if self._source.lists_versions else "start-after": last_key}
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
            self._source.has_version_ids |= any(each.version_id != NULL_VERSION for each in entries)
            if marker is not None:
                progress.advance(marker, has_new_entries=bool(entries if prefix else new_count))
                if (self._source.connection.product or "").startswith("SeaweedFS"):
                    folder = marker.get("key-marker", "")
                    while folder := folder.rpartition("/")[0]:
                        folders[folder] = None
        return last_key

    async def _page(self, marker: Mapping[str, str]) -> Page:
        kind = {"versions": ""} if self._source.lists_versions else {"list-type": "2"}
        query = {**kind, "encoding-type": "url", "max-keys": str(self._options.page_size), **marker}
        return parse_page(await self._source.connection.document(self._source.name, query))

    async def is_absent(self, version: StoredVersion) -> bool:
        """Returns whether a direct request proves that the source no longer has a version.

        The request is a GET, because a response to HEAD has no error code. Any proxy or missing
        bucket could cause its status 404.

        Raises:
            ChangedError: The key has been written again since the listing.
        """
        headers = {"range": "bytes=0-0"} if version.size_bytes else {}
        try:
            response = await self._source.connection.retry(
                lambda: self._source.connection.open("GET", *self._source.locate(version), headers)
            )
        except RejectedError as error:
            is_marker = error.headers.get("x-amz-delete-marker") == "true"
            if is_marker or error.status == HTTPStatus.METHOD_NOT_ALLOWED:
                return False
            if error.status != HTTPStatus.NOT_FOUND or error.code not in ABSENT_CODES:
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
            await self._source.connection.call("HEAD", f"{self._source.name}/{version.key}", {})
        except RejectedError as error:
            if error.status != HTTPStatus.NOT_FOUND:
                raise
            return False
        return True
