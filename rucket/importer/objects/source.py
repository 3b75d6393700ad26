"""Reads a bucket of the source store. This module sends only GET and HEAD requests."""

from __future__ import annotations

from contextlib import suppress
from http import HTTPStatus
from typing import TYPE_CHECKING, Final

from rucket.importer.objects.connection import (
    RejectedError,
    fields_of,
    nested_fields,
)
from rucket.importer.objects.listing import (
    NULL_VERSION,
    bare_etag,
    parse_time_ms,
)
from rucket.model.objects.imports import ImportedPart, UpdateVersion
from rucket.model.records import Retention

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.importer.objects.connection import S3Connection
    from rucket.importer.objects.listing import Listed
    from rucket.importer.objects.report import Options
    from rucket.model.objects.imports import StoredVersion
    from rucket.ports.http_streams import StreamedResponse
    from rucket.wire.xml.reader import Element

ABSENT_CODES: Final = frozenset({"NoSuchKey", "NoSuchVersion"})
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


class MismatchError(ChangedError):
    """A response differs from the listing, possibly because the source has decompressed it."""


class SourceBucket:
    """A bucket of the source. `SourceListing.inspect` sets its attributes.

    Attributes:
        versioning: ``Enabled``, ``Suspended``, an empty string, or None if it is unknown.
        omitted_versioning: The status that --current-only has cleared from `versioning`.
        has_locks: Whether Object Lock is enabled, or None if it is unknown.
        is_minio: Whether the store has responded to a probe as only MinIO does.
    """

    def __init__(self, connection: S3Connection, name: str, options: Options) -> None:
        self.connection = connection
        self.name = name
        self.versioning: str | None = None
        self.omitted_versioning: str | None = None
        self.has_locks: bool | None = None
        self.has_version_ids = False
        self.lists_versions = True
        self.supports_tags = True
        self.is_minio = False
        self._options = options

    def locate(self, version: Listed | StoredVersion, **query: str) -> tuple[str, dict[str, str]]:
        """Returns the path and query that address a version."""
        if self.versioning or self.has_version_ids or version.version_id != NULL_VERSION:
            query["versionId"] = version.version_id
        return f"{self.name}/{version.key}", query

    async def open(self, version: Listed, span: range, encoding: str) -> StreamedResponse:
        """Starts to read a range of a version's bytes, without retries.

        Args:
            encoding: The content coding that the request accepts.
        """
        size = str(len(span))
        headers = {"x-amz-checksum-mode": "ENABLED"}
        if len(span) != version.size_bytes:
            headers = {"range": f"bytes={span.start}-{span.stop - 1}"}
        headers["accept-encoding"] = encoding
        try:
            response = await self.connection.open("GET", *self.locate(version), headers)
        except RejectedError as error:
            raise _read_error(error) from error
        etag = bare_etag(response.headers.get("etag", version.etag))
        if version.etag in (etag, "") and response.headers.get("content-length", size) == size:
            return response
        response.close()
        raise MismatchError("the source returns another ETag or size than it has listed")

    async def read_attributes(
        self,
        version: Listed,
        headers: Mapping[str, str] | None,
        stored: StoredVersion | None,
        unknown_lock_fields: set[str] | None = None,
    ) -> UpdateVersion:
        """Returns a version's tags and locks. Values that are not read are taken from `stored`.

        S3 silently omits the headers that the caller may not read. A missing header therefore
        proves nothing, except for MinIO's tag count.

        Args:
            unknown_lock_fields: Receives the names of the lock fields that Rucket cannot keep.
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
            fields = fields_of(found) if found else {}
            retention = _parse_retention(fields)
            found = await self._subresource(version, "legal-hold", "LegalHold", "--skip-locks")
            fields |= fields_of(found) if found else {}
            hold = {"ON": True, "OFF": False}.get(fields.get("Status", ""))
            unknown = fields.keys() - {"Mode", "RetainUntilDate", "Status"}
            if hold is None and fields.get("Status"):
                unknown.add("Status")
            if fields.get("EventHold", "OFF") == "OFF":
                unknown -= {"EventHold", "EventHoldDuration"}  # The date is final after a release.
            else:
                hold = True  # No other lock lasts until someone releases it.
            if unknown_lock_fields is not None:
                unknown_lock_fields |= unknown
        return UpdateVersion(version.key, version.version_id, tags, retention, hold)

    async def _subresource(
        self, version: Listed, name: str, root: str, flag: str
    ) -> Element | None:
        """Returns None if the version has no such setting."""
        try:
            location = self.locate(version, **{name: ""})
            document = await self.connection.document(*location, is_brief=True)
        except RejectedError as error:
            if name == "tagging" and error.is_unsupported:
                self.supports_tags = False
                return None
            has_no_lock = name != "tagging" and not self.has_locks
            if error.code in _UNSET_CODES or (
                has_no_lock and (error.is_unsupported or error.code == "InvalidRequest")
            ):
                return None
            if error.code in ABSENT_CODES:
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
            location = self.locate(version, attributes="")
            page = await self.connection.document(*location, headers, is_brief=True)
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
            location = self.locate(version, partNumber=str(number))
            response = await self.connection.call("HEAD", *location, is_brief=True)
            sizes[number] = int(response.headers["content-length"])
            left_bytes -= sizes[number]
            if left_bytes < 0 or (not left_bytes and response.status == HTTPStatus.OK):
                return {}  # The store ignores the part number.
        return sizes | {count: left_bytes}


def _read_error(error: RejectedError) -> Exception:
    if error.code in {*ABSENT_CODES, "InvalidRange", "MethodNotAllowed"}:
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
