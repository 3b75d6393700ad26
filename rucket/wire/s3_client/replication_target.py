"""Replicates objects to a remote S3 server, such as AWS or another Rucket server.

An object is sent as it was uploaded, either in a single request or in the same parts. The replica
therefore has the same ETag and checksums, which the remote server verifies. Only an object that is
too large for a single request is split. Data is read, decrypted and sent as a stream.

``x-amz-replication-status: REPLICA`` prevents a Rucket or MinIO server from replicating the object
further. The remote server assigns its own version IDs, so changes to tags and locks are applied to
the version with the same ETag. ACLs are not replicated, because they refer to local users.
"""

from __future__ import annotations

import binascii
import hashlib
from dataclasses import dataclass, field
from itertools import accumulate
from typing import TYPE_CHECKING, Final, NamedTuple
from urllib.parse import urlencode

from rucket.model.buckets.configurations import Tag, Tagging, TagSet
from rucket.model.encoding.dates import parse_iso8601
from rucket.model.errors import (
    AccessDenied,
    CorruptionError,
    EncryptionKeyError,
    InvalidRequest,
    S3Error,
)
from rucket.model.names import ID_SIZE_BYTES
from rucket.model.objects.encryption import SSE_S3, decode_encryption_record, has_md5_etag
from rucket.model.records import PartSummary, Retention
from rucket.ports.tasks import for_each_concurrently
from rucket.ports.transfer_window import TransferWindow
from rucket.service.bucket_replication.target_users import may_use_target
from rucket.service.bucket_replication.targets import (
    LARGE_SIZE_BYTES_MIN,
    ReplicaRefusedError,
    TargetFailedError,
    TargetUnavailableError,
    TargetVersion,
)
from rucket.service.data.reading import ByteSpan, ContentStream
from rucket.service.s3.objects import open_object
from rucket.state.regions.causality import REPLICATED_MUTABLE_ATTRIBUTES, known_tags
from rucket.state.versions.object_lock import is_stricter
from rucket.state.versions.object_versions import find_version, name_of
from rucket.wire.http.timestamps import format_exact_iso8601
from rucket.wire.s3.objects.object_request import ORIGINAL_VERSION_HEADER, REPLICATION_STATUS
from rucket.wire.s3.protocol.header_text import encode_text
from rucket.wire.s3.protocol.user_metadata import PREFIX
from rucket.wire.s3_client.paging import IncompleteListingError, ListingCursor, decode_key
from rucket.wire.s3_client.peer import RESPONSE_SIZE_BYTES_MAX
from rucket.wire.xml.configurations import write_configuration
from rucket.wire.xml.reader import parse_document

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Callable, Mapping, Sequence

    from rucket.model.buckets.replication import DestinationBucket, ReplicationRule
    from rucket.model.records import Checksum, Content, ObjectMetadata
    from rucket.ports.disk import Buffer
    from rucket.ports.index import Snapshot
    from rucket.service.bucket_replication.targets import SourceVersion
    from rucket.service.context import ServiceContext
    from rucket.wire.s3_client.peer import S3Peer

PUT_SIZE_BYTES_MAX: Final = 5 * 1024**3
"""The largest object that S3 accepts in a single PUT."""

PARTS_AT_ONCE: Final = 16
"""The most parts of a single object that are sent concurrently."""

_PART_SIZE_BYTES_MIN: Final = 512 * 1024**2
_PARTS_MAX: Final = 10_000
_PART_ATTEMPTS_MAX: Final = 5
_PART_RETRY_S: Final = 1.0
_MD5_LENGTH: Final = 32
_PORTABLE_ALGORITHMS: Final = frozenset({"CRC32", "CRC32C", "CRC64NVME", "SHA1", "SHA256"})
_REPLICA_HEADERS: Final = {REPLICATION_STATUS: "REPLICA"}
_BYPASS_HEADERS: Final = {**_REPLICA_HEADERS, "x-amz-bypass-governance-retention": "true"}
_ENCRYPTION: Final = "x-amz-server-side-encryption"
_IGNORED_ENCRYPTION: Final = (
    "the object is encrypted, but the target ignores requests for SSE-S3. Enable server-side "
    "encryption on the target"
)
_NO_OBJECT_LOCK_CODE: Final = InvalidRequest.code
"""The error code returned for a bucket without Object Lock."""

REPLICATED_CHANGES: Final = frozenset({"tags", "retention", "legal_hold"})
"""The in-place changes that are replicated. ACLs are excluded because they refer to local users."""


@dataclass(frozen=True, slots=True)
class RemoteTarget:
    """The `ReplicaTarget` for buckets on a remote server.

    Attributes:
        name: the target's name in the configuration.
        wait_s: returns the throttling delay before a given number of bytes may be sent.
        windows: limit the concurrent uploads. Large objects have a window of their own, so that
            they do not delay small objects.
    """

    context: ServiceContext
    name: str
    peer: S3Peer
    wait_s: Callable[[int], float]
    windows: dict[bool, TransferWindow] = field(default_factory=dict)

    def _window_of(self, source: SourceVersion) -> TransferWindow:
        is_large = source.metadata.size_bytes >= LARGE_SIZE_BYTES_MIN
        if is_large not in self.windows:
            self.windows[is_large] = TransferWindow(self.context.tasks, self.context.clock)
        return self.windows[is_large]

    async def put_version(
        self, source: SourceVersion, destination: DestinationBucket, rule: ReplicationRule
    ) -> None:
        """See `ReplicaTarget.put_version`."""
        self._check_owner(source)
        metadata = source.metadata
        encryption = metadata.encryption
        if encryption is not None and decode_encryption_record(encryption).method != SSE_S3:
            raise ReplicaRefusedError(
                "the object is encrypted with SSE-C or SSE-KMS, so it is not replicated to "
                "other servers"
            )
        headers = _headers_of(metadata, rule, self.context.clock.wall_ms())
        if encryption is not None:
            headers[_ENCRYPTION] = "AES256"
        parts = _parts_of(metadata)
        try:
            if parts:
                await self._put_parts(source, destination, headers, parts)
            else:
                await self._put_single_request(source, destination, headers)
        except _VersionGoneError:
            return  # the version was permanently deleted during the transfer
        except S3Error as error:
            raise ReplicaRefusedError(f"{error.code}: {error}") from error
        except (CorruptionError, EncryptionKeyError) as error:
            if await self.context.index.resolve(self._source_exists, source):
                raise ReplicaRefusedError(str(error)) from error

    def _source_exists(self, source: SourceVersion) -> bool:
        """Whether the source version still exists. If it has been deleted, an error while reading
        it is expected.
        """
        with self.context.index.snapshot() as snapshot:
            name = name_of(source.metadata)
            return find_version(snapshot, source.bucket.bucket_id, source.key, name) is not None

    async def put_delete_marker(
        self, source: SourceVersion, destination: DestinationBucket
    ) -> None:
        """See `ReplicaTarget.put_delete_marker`."""
        self._check_owner(source)
        await self.peer.request("DELETE", destination.bucket, source.key, headers=_REPLICA_HEADERS)

    async def change_version(self, source: SourceVersion, destination: DestinationBucket) -> None:
        """See `ReplicaTarget.change_version`."""
        self._check_owner(source)
        changed = source.changed or REPLICATED_MUTABLE_ATTRIBUTES
        if not REPLICATED_CHANGES.intersection(changed):
            return
        remote_versions = await self.list_versions(destination, source.key)
        matching = [replica for replica in remote_versions if replica.etag == source.metadata.etag]
        if source.rank >= len(matching):
            return
        replica = _Replica(
            self.peer, destination.bucket, source.key, matching[source.rank].version_id
        )
        if "tags" in changed:
            tags = tuple(Tag(key=key, value=value) for key, value in source.metadata.tags.items())
            document = write_configuration(Tagging(tag_set=TagSet(tag=tags)), "Tagging")
            await replica.put("tagging", document)
        is_held = source.metadata.legal_hold
        if "legal_hold" in changed and (is_held or source.changed):
            await _replicate_legal_hold(replica, is_on=is_held)
        if "retention" in changed:
            await self._replicate_retention(replica, source)

    async def _replicate_retention(self, replica: _Replica, source: SourceVersion) -> None:
        retention = source.metadata.retention
        if retention is not None and retention.retain_until_ms <= self.context.clock.wall_ms():
            retention = None  # the retention has expired, and servers reject past dates
        if not source.changed and (
            retention is None or not is_stricter(retention, await _retention_of(replica))
        ):
            return
        document = _retention_document(retention)
        try:
            await replica.put("retention", document)
        except ReplicaRefusedError as error:
            if retention is None and error.code == _NO_OBJECT_LOCK_CODE:
                return
            if error.code != AccessDenied.code or not source.may_bypass_governance:
                raise
            # Weakening a retention needs the bypass permission, so request it only when necessary.
            await replica.put("retention", document, _BYPASS_HEADERS)

    async def newest_of(
        self, sources: Sequence[SourceVersion], destination: DestinationBucket
    ) -> SourceVersion | None:
        """See `ReplicaTarget.newest_of`. Only another Rucket server reports the original
        version.
        """
        response = await self.peer.request(
            "HEAD", destination.bucket, sources[0].key, headers=_REPLICA_HEADERS
        )
        newest = response.headers.get(ORIGINAL_VERSION_HEADER)
        return next(
            (each for each in sources if each.metadata.version_id[:ID_SIZE_BYTES].hex() == newest),
            None,
        )

    async def list_versions(
        self, destination: DestinationBucket, key: str
    ) -> Sequence[TargetVersion]:
        """See `ReplicaTarget.list_versions`."""
        found: dict[TargetVersion, None] = {}  # ordered, and without entries that pages repeat
        query = {"versions": "", "prefix": key, "encoding-type": "url"}
        cursor = ListingCursor(has_versions=True)
        while (marker := cursor.marker) is not None:
            response = await self.peer.request("GET", destination.bucket, query=query | marker)
            try:
                page = parse_document(response.body, "ListVersionsResult", RESPONSE_SIZE_BYTES_MAX)
                versions = [
                    each for each in page.children if each.name in {"Version", "DeleteMarker"}
                ]
                key_versions = [
                    each for each in versions if decode_key(each.required_text("Key")) == key
                ]
                count_before = len(found)
                found |= dict.fromkeys(
                    TargetVersion(
                        (each.optional_text("ETag") or "").strip('"'),
                        each.required_text("VersionId"),
                        each.name == "DeleteMarker",
                    )
                    for each in key_versions
                )
                # The key sorts before all longer keys that it is a prefix of.
                if len(key_versions) < len(versions):
                    break
                fields = {"EncodingType": "url"} | {each.name: each.text for each in page.children}
                names = [(key, each.required_text("VersionId")) for each in key_versions]
                cursor.advance(fields, names, has_new_entries=len(found) > count_before)
            except S3Error as error:
                raise ReplicaRefusedError(
                    "the target sent an invalid ListObjectVersions response"
                ) from error
            except IncompleteListingError as error:
                raise ReplicaRefusedError(
                    f"the listing of versions in bucket {destination.bucket} is incomplete: {error}"
                ) from error
        return list(found)

    def _check_owner(self, source: SourceVersion) -> None:
        settings, owner_id = self.context.settings, source.bucket.owner_id
        with self.context.index.snapshot() as snapshot:
            is_allowed = may_use_target(settings, snapshot, self.name, owner_id)
        if not is_allowed:
            raise ReplicaRefusedError(
                "this bucket's owner is not allowed to use the replication target"
            )

    async def _put_single_request(
        self, source: SourceVersion, location: DestinationBucket, headers: dict[str, str]
    ) -> None:
        metadata = source.metadata
        headers = {**headers, **_checksum_header(metadata.checksum)}
        if not has_md5_etag(metadata):
            headers["content-md5"] = await self._md5_of(source, ByteSpan(0, metadata.size_bytes))
        elif len(metadata.etag) == _MD5_LENGTH:
            digest = binascii.b2a_base64(bytes.fromhex(metadata.etag), newline=False)
            headers["content-md5"] = digest.decode()
        body = self._read_span(source, ByteSpan(0, metadata.size_bytes))
        size_bytes = metadata.size_bytes
        async with self._window_of(source).transfer(size_bytes):
            response = await self.peer.send(
                location.bucket, source.key, None, headers, size_bytes, body
            )
        if _ENCRYPTION in headers and _ENCRYPTION not in response.headers:
            if version_id := response.headers.get("x-amz-version-id"):
                await self._discard(source, location, {"versionId": version_id})
            raise ReplicaRefusedError(_IGNORED_ENCRYPTION)

    async def _put_parts(
        self,
        source: SourceVersion,
        location: DestinationBucket,
        headers: dict[str, str],
        parts: Sequence[PartSummary],
    ) -> None:
        checksum = source.metadata.checksum
        if all(_checksum_header(part.checksum) for part in parts) and checksum is not None:
            headers = {
                **headers,
                "x-amz-checksum-algorithm": checksum.algorithm,
                "x-amz-checksum-type": checksum.type,
            }
        created = await self.peer.request(
            "POST", location.bucket, source.key, {"uploads": ""}, headers
        )
        try:
            document = parse_document(
                created.body, "InitiateMultipartUploadResult", RESPONSE_SIZE_BYTES_MAX
            )
            upload = {"uploadId": document.required_text("UploadId")}
        except S3Error as error:
            raise ReplicaRefusedError(
                "the target sent an invalid CreateMultipartUpload response"
            ) from error
        offsets = list(accumulate((part.size_bytes for part in parts), initial=0))
        part_elements = [""] * len(parts)

        async def put(index: int) -> None:
            part, span = parts[index], ByteSpan(offsets[index], parts[index].size_bytes)
            etag = await self._put_part(source, location, upload, part, span)
            part_elements[index] = _part_element(part, etag)

        try:
            if _ENCRYPTION in headers and _ENCRYPTION not in created.headers:
                raise ReplicaRefusedError(_IGNORED_ENCRYPTION)  # noqa: TRY301 -- aborts the upload
            await for_each_concurrently(self.context.tasks, range(len(parts)), put, PARTS_AT_ONCE)
            parts_xml = "".join(part_elements)
            body = f"<CompleteMultipartUpload>{parts_xml}</CompleteMultipartUpload>".encode()
            await self.peer.request(
                "POST", location.bucket, source.key, upload, _REPLICA_HEADERS, body
            )
        except BaseException:
            self.context.tasks.spawn(self._discard(source, location, upload), "abort upload")
            raise

    async def _put_part(
        self,
        source: SourceVersion,
        location: DestinationBucket,
        upload: dict[str, str],
        part: PartSummary,
        span: ByteSpan,
    ) -> str:
        """Sends a part with retries, so that a failure does not require resending earlier parts."""
        query = {"partNumber": str(part.part_number), **upload}
        headers = _checksum_header(part.checksum)
        metadata = source.metadata
        if not headers and (metadata.retention is not None or metadata.legal_hold):
            # required for locked objects
            headers = {"content-md5": await self._md5_of(source, span)}
        for attempt in range(1, _PART_ATTEMPTS_MAX + 1):
            md5 = None if headers else hashlib.md5(usedforsecurity=False)
            body = self._read_span(source, span, md5)
            try:
                async with self._window_of(source).transfer(span.size_bytes):
                    response = await self.peer.send(
                        location.bucket, source.key, query, headers, span.size_bytes, body
                    )
                etag = response.headers.get("etag", "").strip('"')
                if md5 is not None and _is_md5(response.headers) and etag != md5.hexdigest():
                    raise TargetFailedError(
                        f"ETag mismatch for part {part.part_number}: expected {md5.hexdigest()}, "
                        f"got {etag}"
                    )
            except TargetUnavailableError:
                if attempt == _PART_ATTEMPTS_MAX:
                    raise
                await self.context.tasks.sleep(_PART_RETRY_S * attempt)
            else:
                return etag
        raise AssertionError("the retry loop ended without a result or an error")

    async def _md5_of(self, source: SourceVersion, span: ByteSpan) -> str:
        md5 = hashlib.md5(usedforsecurity=False)
        async for _ in self._read_span(source, span, md5):
            pass
        return _base64(md5)

    async def _discard(
        self, source: SourceVersion, location: DestinationBucket, query: dict[str, str]
    ) -> None:
        """Removes an upload or a version that this transfer has just created."""
        try:
            await self.peer.request("DELETE", location.bucket, source.key, query)
        except TargetUnavailableError, ReplicaRefusedError:
            return  # a lifecycle rule on the target can remove it

    async def _read_span(
        self, source: SourceVersion, span: ByteSpan, md5: hashlib._Hash | None = None
    ) -> AsyncGenerator[Buffer]:
        """Yields the verified bytes in `span`, and also feeds them to `md5`."""
        if not span.size_bytes:
            return

        def find(snapshot: Snapshot) -> tuple[ObjectMetadata, Content]:
            name = name_of(source.metadata)
            found = find_version(snapshot, source.bucket.bucket_id, source.key, name)
            if found is None:
                raise _VersionGoneError
            return found

        opened = await open_object(self.context, find, lambda _: span)
        if not isinstance(opened.body, ContentStream):
            await self.context.tasks.sleep(self.wait_s(len(opened.body)))
            if md5 is not None:
                md5.update(opened.body)
            yield opened.body
            return
        try:
            async for chunk in opened.body:
                await self.context.tasks.sleep(self.wait_s(len(chunk)))
                if md5 is not None:
                    md5.update(chunk)
                yield chunk
        finally:
            await opened.body.aclose()


class _Replica(NamedTuple):
    """A version on the remote server."""

    peer: S3Peer
    bucket: str
    key: str
    version_id: str

    async def put(
        self, subresource: str, document: bytes, headers: Mapping[str, str] = _REPLICA_HEADERS
    ) -> None:
        """Updates a subresource of the version."""
        digest = _base64(hashlib.md5(document, usedforsecurity=False))
        query = {subresource: "", "versionId": self.version_id}
        headers = {**headers, "content-md5": digest}
        await self.peer.request("PUT", self.bucket, self.key, query, headers, document)


async def _replicate_legal_hold(replica: _Replica, *, is_on: bool) -> None:
    status = "ON" if is_on else "OFF"
    try:
        await replica.put(
            "legal-hold", f"<LegalHold><Status>{status}</Status></LegalHold>".encode()
        )
    except ReplicaRefusedError as error:
        if is_on or error.code != _NO_OBJECT_LOCK_CODE:
            raise


async def _retention_of(replica: _Replica) -> Retention | None:
    """Returns the retention of a remote version, or None if the server reports none."""
    query = {"retention": "", "versionId": replica.version_id}
    try:
        response = await replica.peer.request("GET", replica.bucket, replica.key, query)
        found = parse_document(response.body, "Retention", RESPONSE_SIZE_BYTES_MAX)
        until_ms = parse_iso8601(found.optional_text("RetainUntilDate") or "")
        return Retention(found.optional_text("Mode") or "", until_ms or 0)
    except ReplicaRefusedError, S3Error:
        return None


def _retention_document(retention: Retention | None) -> bytes:
    if retention is None:
        return b"<Retention/>"
    until = format_exact_iso8601(retention.retain_until_ms)
    mode, date = f"<Mode>{retention.mode}</Mode>", f"<RetainUntilDate>{until}</RetainUntilDate>"
    return f"<Retention>{mode}{date}</Retention>".encode()


class _VersionGoneError(Exception):
    """The version has been deleted and no longer needs to be sent."""


def _headers_of(metadata: ObjectMetadata, rule: ReplicationRule, now_ms: int) -> dict[str, str]:
    """Returns the headers for uploading a replica."""
    headers = {
        **metadata.content_headers,
        **_REPLICA_HEADERS,
        ORIGINAL_VERSION_HEADER: metadata.version_id[:ID_SIZE_BYTES].hex(),
    }
    headers |= {
        f"{PREFIX}{name}": encode_text(value) for name, value in metadata.user_metadata.items()
    }
    headers["x-amz-storage-class"] = rule.destination.storage_class or metadata.storage_class
    if known_tags(metadata):
        headers["x-amz-tagging"] = urlencode(metadata.tags)
    if rule.destination.account is not None:
        headers["x-amz-expected-bucket-owner"] = rule.destination.account
    if metadata.retention is not None and metadata.retention.retain_until_ms > now_ms:
        until = format_exact_iso8601(metadata.retention.retain_until_ms)
        headers["x-amz-object-lock-mode"] = metadata.retention.mode
        headers["x-amz-object-lock-retain-until-date"] = until
    if metadata.legal_hold:
        headers["x-amz-object-lock-legal-hold"] = "ON"
    return headers


def _parts_of(metadata: ObjectMetadata) -> Sequence[PartSummary]:
    """Returns the parts to upload. The result is empty if the object is sent in one request."""
    if metadata.parts or metadata.size_bytes <= PUT_SIZE_BYTES_MAX:
        return metadata.parts
    size_bytes = max(_PART_SIZE_BYTES_MIN, -(-metadata.size_bytes // _PARTS_MAX))
    return [
        PartSummary(number, min(size_bytes, metadata.size_bytes - offset))
        for number, offset in enumerate(range(0, metadata.size_bytes, size_bytes), 1)
    ]


def _checksum_header(checksum: Checksum | None) -> dict[str, str]:
    """Returns the checksum header, if other servers support the algorithm."""
    if checksum is None or checksum.algorithm not in _PORTABLE_ALGORITHMS or "-" in checksum.value:
        return {}
    return {f"x-amz-checksum-{checksum.algorithm.lower()}": checksum.value}


def _is_md5(headers: Mapping[str, str]) -> bool:
    """Whether the ETag is the MD5 of the data, which is not the case with SSE-KMS on AWS."""
    return "aws:kms" not in headers.get("x-amz-server-side-encryption", "")


def _part_element(part: PartSummary, etag: str) -> str:
    checksum = ""
    if part.checksum is not None and _checksum_header(part.checksum):
        name = f"Checksum{part.checksum.algorithm}"
        checksum = f"<{name}>{part.checksum.value}</{name}>"
    number = f"<PartNumber>{part.part_number}</PartNumber>"
    return f"<Part>{number}<ETag>&quot;{etag}&quot;</ETag>{checksum}</Part>"


def _base64(digest: hashlib._Hash) -> str:
    return binascii.b2a_base64(digest.digest(), newline=False).decode()
