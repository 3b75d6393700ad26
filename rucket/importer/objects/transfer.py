"""Copies the data of one version, and ensures that every byte is verified.

Rucket compares the data with the source's ETag or checksum. If neither can be computed from the
data, the version is read twice, and the two reads must agree.
"""

from __future__ import annotations

import hashlib
import re
from contextlib import closing
from dataclasses import dataclass, field
from itertools import accumulate, pairwise
from typing import TYPE_CHECKING, Final

from msgspec.structs import replace

from rucket.importer.objects.connection import RejectedError, Stream, TransientError
from rucket.importer.objects.listing import bare_etag
from rucket.importer.objects.losses import LossChecks
from rucket.importer.objects.source import MismatchError
from rucket.importer.objects.workers import Slots, drain
from rucket.model.objects.checksums import ChecksumAlgorithm
from rucket.model.objects.imports import ChangeResult, PutVersion
from rucket.model.objects.storage_classes import DEFAULT_STORAGE_CLASS, STORAGE_CLASSES
from rucket.model.records import Checksum

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Awaitable, Callable, Mapping

    from rucket.importer.objects.inventory import Pair
    from rucket.importer.objects.listing import Listed
    from rucket.importer.objects.report import Observer, Options
    from rucket.importer.objects.source import SourceBucket
    from rucket.importer.objects.target import TargetBucket
    from rucket.ports.http_streams import StreamedResponse


BAD_DIGEST: Final = "BadDigest"
BUFFERED_BYTES_MAX: Final = 256 * 1024
PIECE_BYTES: Final = 32 * 1024 * 1024
REQUEST_BYTES_MAX: Final = 5 * 1024**3
_BUSY_STREAM_BYTES_MAX: Final = 256 * 1024 * 1024
_IDENTITY: Final = "identity"
_PIECES_MAX: Final = 10_000
_THROTTLED_CHUNK_BYTES: Final = 16 * 1024
_MD5_ETAG: Final = re.compile(r"[0-9a-fA-F]{32}(-[0-9]{1,5})?")
_PART_COUNT: Final = re.compile(r"-([1-9][0-9]{0,3}|10000)$")
_CHECKSUM_HEADERS: Final = {
    f"x-amz-checksum-{each.value.lower()}": each.value for each in ChecksumAlgorithm
}
_CONTENT_HEADERS: Final = frozenset(
    """
    cache-control content-disposition content-encoding content-language content-type expires
    x-amz-website-redirect-location
    """.split()
)


@dataclass(slots=True)
class Copy:
    """An attempt to copy a version.

    Attributes:
        result: Rucket's response, or None if the caller must still send `put` and `data`.
        is_encrypted: Whether the source stores the version encrypted.
        losses: The properties that the copy does not preserve.
    """

    put: PutVersion
    data: bytes = b""
    result: ChangeResult | None = None
    is_encrypted: bool = False
    was_reread: bool = False
    losses: list[str] = field(default_factory=list)


@dataclass(slots=True)
class _Reading:
    """The reads for one copy. Its headers and all of its pieces must have the same encoding."""

    version: Listed
    accepted_encoding: str
    content_encoding: str | None = None


class Transfers:
    """Moves data between two buckets, within the limits for concurrency and bandwidth."""

    def __init__(
        self, source: SourceBucket, target: TargetBucket, options: Options, observer: Observer
    ) -> None:
        self._source = source
        self._target = target
        self._options = options
        self._observer = observer
        self._tasks = source.connection.tasks
        self._slots = Slots(self._tasks, options.concurrency)
        self._large_count = 0
        self.checks = LossChecks(source, target, options)

    async def probe(self, pair: Pair) -> Copy:
        """Checks that a version can be copied, and finds its losses. It reads only one byte."""
        version = pair.listed
        if version.is_delete_marker:
            return _delete_marker(pair)

        async def inspect(reading: _Reading) -> Copy:
            headers = await self._read(reading, range(min(1, version.size_bytes)), _headers_of)
            return await self._inspect(pair, headers, trusts_etag=True)

        return await _in_stored_encoding(self._source.connection.url, version, inspect)

    async def copy(self, pair: Pair, *, trusts_etag: bool = True) -> Copy:
        """Stores a large version, or reads a small version for the caller to send in a batch."""
        if pair.listed.is_delete_marker:
            return _delete_marker(pair)
        is_large = pair.listed.size_bytes > PIECE_BYTES
        self._large_count += is_large
        try:
            return await _in_stored_encoding(
                self._source.connection.url,
                pair.listed,
                lambda reading: self._copy(pair, reading, trusts_etag=trusts_etag),
            )
        finally:
            self._large_count -= is_large

    async def _inspect(self, pair: Pair, headers: Mapping[str, str], *, trusts_etag: bool) -> Copy:
        """Describes a version's copy, with the tags and locks."""
        copy = _describe(pair, headers, trusts_etag=trusts_etag)
        etag = await self.checks.etag_to_store(copy.put.etag, headers, copy.losses)
        if copy.is_encrypted:
            await self.checks.require_encryption(copy.losses)
        found = await self.checks.read_attributes(pair.listed, headers, None, copy.losses)
        copy.put = replace(
            copy.put,
            etag=etag,
            tags=found.tags,
            retention=found.retention,
            legal_hold=found.legal_hold,
        )
        return copy

    def _streamed_bytes_max(self, part_count: int) -> int:
        """One request costs less than a request per part, but cannot use idle connections."""
        if part_count <= 1:
            return REQUEST_BYTES_MAX
        is_busy = 2 * self._large_count >= self._options.concurrency
        return _BUSY_STREAM_BYTES_MAX if is_busy else PIECE_BYTES

    async def _copy(self, pair: Pair, reading: _Reading, *, trusts_etag: bool) -> Copy:
        version = pair.listed
        is_small = version.size_bytes <= BUFFERED_BYTES_MAX
        part_count = int(match[1]) if (match := _PART_COUNT.search(version.etag)) else 0
        parts = await self._source.read_parts(version, part_count) if part_count else ()

        async def start(response: StreamedResponse, chunks: AsyncIterator[bytes]) -> Copy:
            data = await _joined(response, chunks) if is_small else b""
            try:
                copy = await self._inspect(pair, response.headers, trusts_etag=trusts_etag)
            except TransientError as error:
                raise _ExhaustedError from error
            copy.data, copy.put = data, replace(copy.put, parts=parts)
            if part_count and not parts:
                _drop_parts(copy)
            size_bytes_max = self._streamed_bytes_max(len(parts))
            if not is_small and _has_digest(copy.put) and version.size_bytes <= size_bytes_max:
                copy.result = await self._target.apply_streamed(copy.put, chunks)
            return copy

        copy = await self._read(reading, range(version.size_bytes), start)
        if not is_small and copy.result is None:
            copy.result = await self._copy_pieces(reading, copy)
        elif not _has_digest(copy.put):
            copy.was_reread = True
            if copy.data != await self._read(reading, range(version.size_bytes), _joined):
                copy.result = _mismatch("Two reads returned different data")
        return copy

    async def _copy_pieces(self, reading: _Reading, copy: Copy) -> ChangeResult:
        put, sizes = copy.put, [part.size_bytes for part in copy.put.parts]
        follows_parts = bool(sizes) and max(sizes) <= REQUEST_BYTES_MAX
        step = max(PIECE_BYTES, -(-put.size_bytes // _PIECES_MAX))
        starts = accumulate([0, *sizes[:-1]]) if follows_parts else range(0, put.size_bytes, step)
        spans = [range(*each) for each in pairwise([*starts, put.size_bytes])]
        digests = [b""] * len(spans)
        if not (follows_parts and _has_digest(put)):
            copy.was_reread = True
            digests, md5 = await self._hash(reading, spans)
            if put.etag_is_md5 and not sizes and md5 != put.etag.lower():
                return _mismatch(f"The data has the MD5 digest {md5}, but the ETag is {put.etag}")
        # Rucket cannot derive the ETag from pieces that it has encrypted with a KMS key.
        hashes_parts = put.etag_is_md5 and not copy.was_reread and await self.checks.uses_kms()
        part_digests = [b""] * len(spans)
        put = replace(put, upload_id=await self._target.create_upload(put))
        etags = [""] * len(spans)

        async def send_piece(index: int) -> None:
            async def hashed(chunks: AsyncIterator[bytes]) -> AsyncIterator[bytes]:
                hasher = hashlib.md5(usedforsecurity=False)
                async for chunk in chunks:
                    hasher.update(chunk)
                    yield chunk
                part_digests[index] = hasher.digest()

            async def send(_: object, chunks: AsyncIterator[bytes]) -> str:
                data = Stream(len(spans[index]), hashed(chunks) if hashes_parts else chunks)
                return await self._target.upload_piece(put, index + 1, data, digests[index])

            etags[index] = await self._read(reading, spans[index], send)

        try:
            concurrency = min(len(spans), self._options.concurrency)
            await drain(self._tasks, iter(range(len(spans))), send_piece, concurrency)
            md5 = hashlib.md5(b"".join(part_digests), usedforsecurity=False).hexdigest()
            if hashes_parts and not put.etag.lower().startswith(md5):
                result = _mismatch(f"The parts have the digest {md5}, but the ETag is {put.etag}")
            else:
                (result,) = await self._target.apply([replace(put, piece_etags=tuple(etags))], [])
        except Exception as error:
            await self._target.abort_upload(put)
            if isinstance(error, RejectedError) and error.code == BAD_DIGEST:
                return _mismatch("Two reads returned different data")
            raise
        if result.status != "changed":
            await self._target.abort_upload(put)
        return replace(result, is_verified=result.is_verified or hashes_parts)

    async def _hash(self, reading: _Reading, spans: list[range]) -> tuple[list[bytes], str]:
        """Returns the MD5 digest of each span, and the hexadecimal digest of the whole version."""
        whole = hashlib.md5(usedforsecurity=False)

        async def digest(_: object, chunks: AsyncIterator[bytes]) -> bytes:
            nonlocal whole
            piece, extended = hashlib.md5(usedforsecurity=False), whole.copy()
            async for chunk in chunks:
                piece.update(chunk)
                extended.update(chunk)
            whole = extended
            return piece.digest()

        digests = [await self._read(reading, span, digest) for span in spans]
        self._observer.advance(0, -reading.version.size_bytes)
        return digests, whole.hexdigest()

    async def _read[T](
        self,
        reading: _Reading,
        span: range,
        consume: Callable[[StreamedResponse, AsyncIterator[bytes]], Awaitable[T]],
    ) -> T:
        """Passes a range of a version to `consume`, and repeats both after a transient error."""
        # HTTP cannot request an empty range, which the last part of an upload can be.
        requested = span or range(min(1, reading.version.size_bytes))
        connection = self._source.connection

        async def attempt() -> T:
            opened = await self._source.open(reading.version, requested, reading.accepted_encoding)
            with closing(opened) as response:
                encoding = response.headers.get("content-encoding", "")
                if reading.content_encoding not in {None, encoding}:
                    raise MismatchError("the source changes the version's Content-Encoding")
                reading.content_encoding = encoding
                return await consume(response, self._chunks(reading, response, len(span)))

        try:
            async with self._slots:
                return await connection.retry(attempt, is_brief=True)
        except _ExhaustedError as error:
            raise error.__cause__ or error from None

    async def _chunks(
        self, reading: _Reading, response: StreamedResponse, left_bytes: int
    ) -> AsyncIterator[bytes]:
        connection, throttle = self._source.connection, self._options.throttle
        while left_bytes:
            try:
                chunk = await connection.read(response)
                left_bytes -= len(chunk)
                if (
                    not chunk
                    or left_bytes < 0
                    or (not left_bytes and await connection.read(response))
                ):
                    text = "the source sent another number of bytes than it has listed"
                    raise TransientError(text, connection.url)  # noqa: TRY301
            except TransientError as error:
                if (
                    reading.accepted_encoding == _IDENTITY
                    and "content-length" not in response.headers
                ):
                    raise MismatchError(str(error)) from error
                raise
            step = len(chunk) if throttle is None else _THROTTLED_CHUNK_BYTES
            for start in range(0, len(chunk), step):
                data = chunk[start : start + step]
                if throttle is not None and (pause_s := throttle(len(data))):
                    await self._tasks.sleep(pause_s)
                self._observer.advance(0, len(data))
                yield data


class _ExhaustedError(Exception):
    """Carries the final error of an inner request past the retries of the outer request."""


async def _in_stored_encoding[T](
    source_url: str, version: Listed, work: Callable[[_Reading], Awaitable[T]]
) -> T:
    """Runs `work` with the encoding in which the source returns the stored bytes.

    Some servers decompress an object with a Content-Encoding unless the client accepts gzip, and
    some proxies compress other objects if it does. The response need not reveal either change.
    nginx even closes the connection without a response if it cannot decompress a range.
    """
    try:
        return await work(_Reading(version, _IDENTITY))
    except (MismatchError, TransientError) as first:
        if isinstance(first, TransientError) and (first.status or first.url != source_url):
            raise
        try:
            return await work(_Reading(version, "gzip"))
        except MismatchError:
            for cause in (first, first.__cause__):
                if isinstance(cause, TransientError):
                    raise cause from None  # The first response was merely cut short.
            raise


def _delete_marker(pair: Pair) -> Copy:
    version = pair.listed
    identity = version.key, version.version_id, version.modified_ms, pair.order
    return Copy(PutVersion(*identity, is_delete_marker=True))


async def _joined(_: StreamedResponse, chunks: AsyncIterator[bytes]) -> bytes:
    return b"".join([chunk async for chunk in chunks])


async def _headers_of(
    response: StreamedResponse, chunks: AsyncIterator[bytes]
) -> Mapping[str, str]:
    await _joined(response, chunks)
    return response.headers


def _mismatch(message: str) -> ChangeResult:
    return ChangeResult("failed", code=BAD_DIGEST, message=message)


def _has_digest(put: PutVersion) -> bool:
    return put.etag_is_md5 or put.checksum is not None


def _describe(pair: Pair, headers: Mapping[str, str], *, trusts_etag: bool) -> Copy:
    version, losses = pair.listed, []
    etag = version.etag or bare_etag(headers.get("etag", ""))
    encryption = headers.get("x-amz-server-side-encryption", "")
    storage_class = headers.get("x-amz-storage-class", DEFAULT_STORAGE_CLASS)
    if storage_class not in STORAGE_CLASSES:
        losses.append(f"The storage class {storage_class} became {DEFAULT_STORAGE_CLASS}")
        storage_class = DEFAULT_STORAGE_CLASS
    if "x-amz-missing-meta" in headers:
        losses.append("The source omitted metadata that is not valid in HTTP headers")
    checksum = None
    for name, algorithm in _CHECKSUM_HEADERS.items():
        if value := headers.get(name):
            kind = "COMPOSITE" if "-" in value else "FULL_OBJECT"
            checksum = Checksum(algorithm, value, headers.get("x-amz-checksum-type", kind))
    put = PutVersion(
        version.key,
        version.version_id,
        version.modified_ms,
        pair.order,
        size_bytes=version.size_bytes,
        etag=etag,
        etag_is_md5=trusts_etag and "kms" not in encryption and bool(_MD5_ETAG.fullmatch(etag)),
        checksum=checksum,
        headers={
            name: value
            for name, value in headers.items()
            if name in _CONTENT_HEADERS or name.startswith("x-amz-meta-")
        },
        storage_class=storage_class,
    )
    return Copy(put, is_encrypted=bool(encryption), losses=losses)


def _drop_parts(copy: Copy) -> None:
    copy.losses.append("The source does not reveal the part boundaries, so the copy has no parts")
    copy.put = replace(copy.put, etag_is_md5=False)
    if copy.put.checksum is not None and copy.put.checksum.type == "COMPOSITE":
        copy.losses.append("A checksum that depends on unknown part boundaries was left out")
        copy.put = replace(copy.put, checksum=None)
