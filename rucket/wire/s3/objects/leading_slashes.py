"""Resolves keys that start with a slash, for buckets that strip the slash as MinIO does.

Keys are resolved before authorization, so policies, storage and events all see the same key.
Restrictions also apply to the other spelling (`rucket.service.authorization.key_spellings`).

Such a bucket can still hold a key with a leading slash, for example after an import from S3 or a
write in a region on an earlier release. That key is not rewritten. Otherwise, the object would be
unreachable, and a client that deletes the listed key would delete a different object. A repeated
deletion must not do so either (`rucket.state.buckets.kept_keys`).
"""

from __future__ import annotations

import dataclasses
from contextlib import suppress
from typing import TYPE_CHECKING, Final
from urllib.parse import quote

import msgspec

from rucket.model.buckets.compatibility import compatibility_of, strip_slashes
from rucket.model.errors import NoSuchUpload, S3Error
from rucket.service.index_prefetch import for_each_lookup
from rucket.service.s3.multipart import parse_upload_id
from rucket.state.buckets.kept_keys import is_kept
from rucket.state.rows import find_bucket, find_upload
from rucket.state.versions.object_versions import find_version
from rucket.wire.s3.protocol.copy_source import parse_copy_source

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext
    from rucket.wire.s3.protocol.operation import S3Request
    from rucket.wire.xml.reader import ObjectToDelete

SOURCE_HEADERS: Final = {
    "CloneObject": "x-amz-copy-source",
    "CopyObject": "x-amz-copy-source",
    "MoveObject": "x-amz-copy-source",
    "PreviewCloneObject": "x-amz-copy-source",
    "PreviewMoveObject": "x-amz-copy-source",
    "RenameObject": "x-amz-rename-source",
    "UploadPartCopy": "x-amz-copy-source",
}
"""The header that names a second object, by operation."""


async def resolve_key(context: ServiceContext, name: str, key: str, upload_id: str = "") -> str:
    """Returns the stored key that `key` addresses in the named bucket.

    Args:
        upload_id: The multipart upload that the request continues, if any.
    """
    if not key.startswith("/"):
        return key
    bucket = context.index.read(lambda snapshot: find_bucket(snapshot, name))
    if bucket is None or not compatibility_of(bucket).strip_leading_slashes:
        return key

    def is_stored(snapshot: Snapshot) -> bool:
        with suppress(NoSuchUpload):
            if find_upload(snapshot, bucket.bucket_id, key, parse_upload_id(upload_id)):
                return True
        version = find_version(snapshot, bucket.bucket_id, key, None)
        return version is not None or is_kept(snapshot, bucket, key)

    stripped = strip_slashes(key)
    return key if not stripped or await context.index.look_up(is_stored) else stripped


async def resolve_request(context: ServiceContext, request: S3Request, operation: str) -> S3Request:
    """Resolves the key of an object request, and the source of a copy or a rename."""
    if "Import" in operation:  # An administrator's import must reproduce its source's keys.
        return request
    upload_id = request.query.get("uploadId", "")
    key = await resolve_key(context, request.bucket or "", request.key or "", upload_id)
    headers = request.headers
    if (name := SOURCE_HEADERS.get(operation)) and name in headers:
        headers = {**headers, name: await _resolve_source(context, headers[name])}
    return msgspec.structs.replace(request, key=key, headers=headers)


async def resolve_deletions(
    context: ServiceContext, bucket: str, items: Iterable[ObjectToDelete]
) -> list[ObjectToDelete]:
    """Resolves the keys of a DeleteObjects request."""
    resolved = list(items)

    async def resolve(position: int) -> None:
        key = await resolve_key(context, bucket, resolved[position].key)
        resolved[position] = dataclasses.replace(resolved[position], key=key)

    positions = [at for at, item in enumerate(resolved) if item.key.startswith("/")]
    await for_each_lookup(context, positions, resolve)
    return resolved


async def _resolve_source(context: ServiceContext, header: str) -> str:
    try:
        source = parse_copy_source(header)
    except S3Error:
        return header  # The operation reports the error.
    key = await resolve_key(context, source.bucket, source.key)
    if key == source.key:
        return header
    version = "" if source.version_id is None else f"?versionId={quote(source.version_id)}"
    return f"/{source.bucket}/{quote(key)}{version}"
