"""MinIO's "snowball" upload, a PutObject request whose body is a tar archive of many objects.

Each entry is authorized and stored like a separate PutObject request with the archive's headers.
All entries are checked before the first is stored. A later failure, such as an exceeded quota,
leaves the earlier entries in place.

Source: requests sent by minio-py and minio-go, and the results on a MinIO server.
"""

from __future__ import annotations

import hashlib
import re
from typing import TYPE_CHECKING, Final, override

import msgspec

from rucket.model.encoding.header_values import is_header_value
from rucket.model.errors import InvalidArgument, OperationNotImplemented, S3Error
from rucket.model.names import check_object_key
from rucket.ports.tasks import for_each_concurrently
from rucket.service.data.upload_memory import UNCOUNTED_BYTES_MAX
from rucket.wire.s3.objects.tar_archive import receive_archive
from rucket.wire.s3.operations.put_object import check_put, put_object
from rucket.wire.s3.protocol.body import NoBody
from rucket.wire.s3.protocol.error_document import message_of
from rucket.wire.s3.protocol.header_text import decode_text
from rucket.wire.s3.protocol.operation import S3Response
from rucket.wire.s3.protocol.user_metadata import EXTRACT_ARCHIVE

if TYPE_CHECKING:
    from rucket.service.context import ServiceContext
    from rucket.service.data.checksum_hashers import Hasher
    from rucket.wire.s3.objects.tar_archive import Entry
    from rucket.wire.s3.protocol.operation import S3Request

_OPTION: Final = "x-amz-meta-minio-snowball-"
_ARCHIVE_HEADERS: Final = ("content-", "x-amz-checksum-", EXTRACT_ARCHIVE, _OPTION)
"""The prefixes of the headers that describe the archive instead of its entries."""

_HEADER_RECORD: Final = re.compile(
    r"minio\.metadata\.(cache-control|content-(disposition|encoding|language|type)|expires"
    r"|x-amz-(meta-[a-z0-9._-]+|storage-class|tagging))"
)
_WRITES_IN_FLIGHT_MAX: Final = 16
_CHECKS_PER_SLICE: Final = 20


class _EntryBody(NoBody):
    """The content of an entry, which was verified as part of the archive."""

    def __init__(self, content: memoryview) -> None:
        self._remaining = content
        self.size_bytes = len(content)
        self.md5 = self._md5 = hashlib.md5(usedforsecurity=False)

    @override
    async def read(self) -> bytes:
        chunk = bytes(self._remaining[:UNCOUNTED_BYTES_MAX])
        self._remaining = self._remaining[len(chunk) :]
        return chunk

    @override
    def hashers(self) -> list[Hasher]:
        return [self._md5]


async def extract_archive(request: S3Request, context: ServiceContext) -> S3Response:
    """Stores the entries of an archive. The archive itself is not stored."""
    if not request.requester.is_anonymous and "authorization" not in request.headers:
        raise OperationNotImplemented(
            "A presigned URL allows access to only one key, so it cannot extract an archive.",
            Header=EXTRACT_ARCHIVE,
        )
    await check_put(request, context)  # Only a client that may write can occupy memory.
    stored_keys: list[str] = []
    if request.trail is not None:
        request.trail.extracted = stored_keys

    async def store(entries: list[Entry]) -> None:
        for entry in entries:
            put = _request_for(request, entry)
            try:
                await put_object(put, context)
            except S3Error as error:
                raise _for_entry(error, entry, "Other entries may have been stored.") from error
            stored_keys.append(put.key or "")

    by_key = await _check_entries(request, context, await receive_archive(request.body, context))
    await for_each_concurrently(context.tasks, by_key.values(), store, _WRITES_IN_FLIGHT_MAX)
    return S3Response()


async def _check_entries(
    request: S3Request, context: ServiceContext, entries: list[Entry]
) -> dict[str, list[Entry]]:
    """Returns the entries to store, by key. Entries with the same key keep their order."""
    skips_directories = request.headers.get(f"{_OPTION}ignore-dirs", "").lower() == "true"
    skips_errors = request.headers.get(f"{_OPTION}ignore-errors", "").lower() == "true"
    by_key: dict[str, list[Entry]] = {}
    for number, entry in enumerate(entries):
        if number % _CHECKS_PER_SLICE == 0:
            await context.tasks.sleep(0)
        if entry.is_directory and (skips_directories or not _segments(entry.name)):
            continue
        try:
            put = _request_for(request, entry)
            await check_put(put, context)
        except S3Error as error:
            if not skips_errors:
                raise _for_entry(error, entry, "Nothing was stored.") from error
        else:
            by_key.setdefault(put.key or "", []).append(entry)
    return by_key


def _request_for(request: S3Request, entry: Entry) -> S3Request:
    """Builds the PutObject request that stores an entry."""
    if entry.content is None:
        raise OperationNotImplemented("Links, devices and sparse files are not supported.")
    prefix = decode_text(request.headers.get(f"{_OPTION}prefix", ""))
    segments = _segments(f"{prefix}/{entry.name}")
    if not segments or ".." in segments:
        raise InvalidArgument("The name must not be empty or contain the segment `..`.")
    key = check_object_key("/".join(segments) + ("/" if entry.is_directory else ""))
    headers = {
        name: value
        for name, value in request.headers.items()
        if not name.startswith(_ARCHIVE_HEADERS)
    }
    headers["content-length"] = str(len(entry.content))
    for name, value in entry.records.items():
        found = _HEADER_RECORD.fullmatch(name.lower())
        if found is None or not is_header_value(value):
            raise OperationNotImplemented(
                f"The PAX record {name[:100]!a} is not supported or has an invalid value."
            )
        headers[found[1]] = value.encode(errors="replace").decode("latin-1")
    body = _EntryBody(entry.content)
    return msgspec.structs.replace(request, key=key, headers=headers, body=body)


def _segments(path: str) -> list[str]:
    return [segment for segment in path.split("/") if segment not in ("", ".")]


def _for_entry(error: S3Error, entry: Entry, consequence: str) -> S3Error:
    reason = message_of(error).removesuffix(".")
    return type(error)(f"Archive entry {entry.name[:200]!r}: {reason}. {consequence}")
