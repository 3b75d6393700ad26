"""Sends a range of a version's data to a region that has lost that data."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.encoding.crc32c import crc32c
from rucket.model.errors import CorruptionError, DeviceError, EncryptionKeyError
from rucket.model.messages.refetch_messages import DataReply
from rucket.model.objects.content_sizes import check_not_truncated
from rucket.model.objects.encryption import hides_content
from rucket.service.data.reading import ByteSpan, scan_content
from rucket.service.geo.refetch.notes import NO_BUCKET_ID
from rucket.service.geo.refetch.stored_versions import identity_of, sealed_identity_of
from rucket.service.suspect_blobs import report_unreadable
from rucket.state.changes import VersionChange, find_changed_versions
from rucket.state.rows import find_bucket

if TYPE_CHECKING:
    from rucket.model.messages.refetch_messages import DataRead
    from rucket.model.records import Content, ObjectMetadata
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext


async def serve_data(context: ServiceContext, request: DataRead) -> DataReply:
    """Reads and verifies the requested range. The caller must wait for a read barrier first."""
    with context.readers.begin():
        found = await context.index.look_up(_find, request)
        if found is None:
            return DataReply(failure="the version does not exist there")
        metadata, content = found
        span = ByteSpan(request.offset, request.size_bytes)
        size_bytes = metadata.size_bytes
        if is_opaque := hides_content(metadata.encryption):
            size_bytes = len(content.inline or b"") + sum(e.size_bytes for e in content.extents)
        identities = identity_of(metadata), sealed_identity_of(metadata)
        if request.identity not in identities or span.end > size_bytes:
            return DataReply(failure="the version has other data there")
        data = bytearray()
        try:
            check_not_truncated(metadata, content)
            opener = None if is_opaque else context.encryption.opener(metadata)
            await scan_content(context.blobs, context.tasks, content, span, data.extend, opener)
        except (FileNotFoundError, CorruptionError) as error:
            report_unreadable(context, content)
            return DataReply(failure=f"the data is also lost there ({error})")
        except (DeviceError, EncryptionKeyError) as error:
            return DataReply(failure=f"the data is unreadable there ({error})")
    return DataReply(bytes(data), crc32c(data))


def _find(snapshot: Snapshot, request: DataRead) -> tuple[ObjectMetadata, Content] | None:
    bucket = find_bucket(snapshot, request.bucket)
    bucket_id = NO_BUCKET_ID if bucket is None else bucket.bucket_id
    change = VersionChange(bucket_id, request.bucket, request.key, request.version)
    return next(iter(find_changed_versions(snapshot, change)), None)
