"""The client side of the import protocol, for one bucket in Rucket."""

from __future__ import annotations

import base64
import hashlib
from contextlib import suppress
from http import HTTPStatus
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.importer.objects.connection import RejectedError, Stream
from rucket.importer.objects.listing import bare_etag
from rucket.model.encoding.decoders import json_decoder
from rucket.model.errors import OperatingError
from rucket.model.objects.imports import (
    ChangeResult,
    ImportControl,
    ImportState,
    StoredVersions,
    encode_manifest,
)

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Callable, Sequence

    from rucket.importer.objects.changed_pages import ChangedPages, KeyRange
    from rucket.importer.objects.connection import S3Connection
    from rucket.model.objects.imports import Change, PutVersion, StoredVersion
    from rucket.ports.http_peer import PeerResponse


_STATE: Final = {"x-rucket-import": ""}
_VERSIONS: Final = {"x-rucket-import-versions": ""}


class _Upload(msgspec.Struct):
    upload_id: str


class _Encryption(msgspec.Struct):
    on_by_default: bool


class _Features(msgspec.Struct):
    encryption: _Encryption


class TargetBucket:
    """A bucket that receives an import. `state` is the most recent state of that import."""

    def __init__(self, connection: S3Connection, name: str) -> None:
        self.connection = connection
        self.name = name
        self.state = ImportState()

    async def load_state(self) -> bool:
        """Reads the state of the import, and returns whether the bucket exists."""
        try:
            response = await self.connection.call("GET", self.name, _STATE)
        except RejectedError as error:
            if error.code != "NoSuchBucket":
                raise
            return False
        self.state = self._decode(response, ImportState)
        return True

    async def control(self, control: ImportControl) -> None:
        """Begins a pass, or ends the import."""
        body = msgspec.json.encode(control)
        response = await self.connection.call("POST", self.name, _STATE, body=body)
        self.state = self._decode(response, ImportState)

    async def create(self, *, has_locks: bool) -> None:
        """Creates the bucket."""
        headers = {"x-amz-bucket-object-lock-enabled": "true"} if has_locks else {}
        try:
            await self.connection.call("PUT", self.name, {}, headers)
        except RejectedError as error:
            if error.code != "BucketAlreadyOwnedByYou":  # The first response may have been lost.
                raise

    async def has_setting(self, name: str, text: bytes) -> bool:
        """Returns whether a subresource such as ``versioning`` exists and contains a string."""
        try:
            return text in (await self.connection.call("GET", self.name, {name: ""})).body
        except RejectedError as error:
            if error.status != HTTPStatus.NOT_FOUND:
                raise
            return False

    async def encrypts(self) -> bool:
        """Returns whether new objects are encrypted. In a dry run, the bucket may not exist yet."""
        if await self.has_setting("encryption", b"<SSEAlgorithm>"):
            return True
        response = await self.connection.call("GET", "_admin/v1/account/features", {})
        return self._decode(response, _Features).encryption.on_by_default

    async def set_versioning(self, status: str) -> None:
        """Sets the versioning status to ``Enabled`` or ``Suspended``."""
        body = f"<VersioningConfiguration><Status>{status}</Status></VersioningConfiguration>"
        headers = _content_md5(hashlib.md5(body.encode(), usedforsecurity=False).digest())
        await self.connection.call("PUT", self.name, {"versioning": ""}, headers, body.encode())

    async def has_versions(self) -> bool:
        """Returns whether the bucket contains any version or delete marker."""
        return bool((await self.first_page()).versions)

    async def first_page(self) -> StoredVersions:
        """Returns the start of the bucket's listing."""
        return self._decode(await self.connection.call("GET", self.name, _VERSIONS), StoredVersions)

    async def list_into(
        self,
        record: Callable[[list[StoredVersion]], None],
        *,
        pages: ChangedPages | None = None,
        only: KeyRange | None = None,
    ) -> None:
        """Passes each page of the bucket's versions to `record`, and its end to `pages`."""
        query = _VERSIONS | ({"after": only.token} if only and only.token else {})
        while True:
            page = self._decode(await self.connection.call("GET", self.name, query), StoredVersions)
            record(page.versions)
            if not page.next or (only and page.versions[-1].key > only.last_key):
                return
            if page.next == query.get("after"):
                raise OperatingError(f"{self.connection.url} repeats a page. Check for a cache")
            if pages is not None:
                pages.add_page(page.versions[-1].key, page.next)
            query["after"] = page.next

    async def apply(self, changes: Sequence[Change], data: Sequence[bytes]) -> list[ChangeResult]:
        """Sends changes and their data, with retries."""
        body = b"".join([encode_manifest(changes), *data])
        return await self.connection.retry(lambda: self._send_changes(body))

    async def apply_streamed(self, put: PutVersion, data: AsyncIterator[bytes]) -> ChangeResult:
        """Sends one version, without retries."""
        manifest = encode_manifest([put])

        async def chunks() -> AsyncIterator[bytes]:
            yield manifest
            async for chunk in data:
                yield chunk

        return (await self._send_changes(Stream(len(manifest) + put.size_bytes, chunks())))[0]

    async def _send_changes(self, body: bytes | Stream) -> list[ChangeResult]:
        query = {"x-rucket-import-changes": "", "pass": self.state.pass_id}
        response = await self.connection.open("POST", self.name, query, body=body)
        return self._decode(await self.connection.collect(response), list[ChangeResult])

    async def create_upload(self, put: PutVersion) -> str:
        """Starts an upload for the pieces of a version, and returns its ID."""
        query = {"x-rucket-import-upload": "", "pass": self.state.pass_id}
        query["storage-class"] = put.storage_class
        if put.checksum is not None:
            query["checksum-algorithm"] = put.checksum.algorithm
        response = await self.connection.call("POST", f"{self.name}/{put.key}", query)
        return self._decode(response, _Upload).upload_id

    async def upload_piece(self, put: PutVersion, number: int, data: Stream, md5: bytes) -> str:
        """Sends a piece without retries, and returns its ETag. `md5` may be empty."""
        query = {"uploadId": put.upload_id, "partNumber": str(number)}
        headers = self._exact_key() | (_content_md5(md5) if md5 else {})
        response = await self.connection.open("PUT", f"{self.name}/{put.key}", query, headers, data)
        return bare_etag((await self.connection.collect(response)).headers.get("etag", ""))

    async def abort_upload(self, put: PutVersion) -> None:
        """Tries once to free an upload. The next pass frees any upload that remains."""
        path, query = f"{self.name}/{put.key}", {"uploadId": put.upload_id}
        with suppress(OperatingError):
            (await self.connection.open("DELETE", path, query, self._exact_key())).close()

    def _exact_key(self) -> dict[str, str]:
        """Returns the header that stops the bucket from removing a key's leading slashes."""
        return {"x-rucket-import-pass": self.state.pass_id}

    def _decode[T](self, response: PeerResponse, kind: type[T]) -> T:
        try:
            return json_decoder(kind).decode(response.body)
        except (msgspec.DecodeError, UnicodeError) as error:
            raise OperatingError(
                f"{self.connection.url} does not support object imports. Check that --endpoint "
                "is a Rucket server"
            ) from error


def _content_md5(digest: bytes) -> dict[str, str]:
    return {"content-md5": base64.b64encode(digest).decode()}
