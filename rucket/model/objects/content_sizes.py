"""How much data a version must have. Sizes are those without compression. Performs no I/O."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.errors import CorruptionError
from rucket.model.objects.encryption import decode_encryption_record, stream_size_bytes, streams_of
from rucket.model.objects.part_lookup import extent_offsets

if TYPE_CHECKING:
    from rucket.model.records import Content, ObjectMetadata


def content_sizes(metadata: ObjectMetadata) -> list[int]:
    """Returns the size of each stream of a version, including any authentication tags."""
    if metadata.encryption is None:
        return [metadata.size_bytes]
    chunk_size_bytes = decode_encryption_record(metadata.encryption).chunk_size_bytes
    return [stream_size_bytes(each.size_bytes, chunk_size_bytes) for each in streams_of(metadata)]


def check_not_truncated(metadata: ObjectMetadata, content: Content) -> None:
    """Raises CorruptionError if a version has too little data, so that no range can be trusted."""
    extents, missing_bytes = content.extents, metadata.size_bytes
    if extents and metadata.encryption is not None:
        # A replica that was encrypted on arrival has no stream for a piece that it lacks.
        missing_bytes -= sum(each.size_bytes for each in streams_of(metadata))
        missing_bytes += sum(content_sizes(metadata))
    missing_bytes -= extent_offsets(extents)[-1] if extents else len(content.inline or b"")
    if missing_bytes > 0:
        raise CorruptionError("an object's extent list", f"{missing_bytes} bytes are missing")
