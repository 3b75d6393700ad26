"""The multipart uploads in which an import assembles large versions.

The parts of such an upload are called pieces, because they need not match the version's own parts.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Final

from rucket.model.errors import InvalidPart
from rucket.model.objects.imports import is_importing
from rucket.model.records import Content, ObjectMetadata
from rucket.ports.index import Table
from rucket.service.commits import new_commit_id
from rucket.service.index_prefetch import read_index
from rucket.service.s3.multipart import pending_upload
from rucket.state.buckets.import_access import ADDITION_UPLOAD, IMPORT_UPLOAD
from rucket.state.commands import AbortMultipartUpload
from rucket.state.rows import (
    CONTENT,
    PART,
    UPLOAD,
    bucket_prefix,
    key_of_upload_row,
    part_row_key,
    prefix_end,
)

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.model.records import BucketInfo, Extent, Part
    from rucket.ports.index import FullRow, Row, Snapshot
    from rucket.service.context import ServiceContext
    from rucket.service.s3.multipart import UploadName

_ROWS_PER_READ: Final = 500


def upload_template(bucket: BucketInfo, storage_class: str) -> ObjectMetadata:
    """Returns the template that marks an upload as belonging to an import."""
    mark = IMPORT_UPLOAD if is_importing(bucket) else ADDITION_UPLOAD
    return ObjectMetadata(mark, 0, 0, "", bucket.owner_id, storage_class=storage_class)


async def find_pieces(
    context: ServiceContext, name: UploadName, etags: Sequence[str]
) -> tuple[ObjectMetadata, list[Part], Content]:
    """Returns the template of an upload, its pieces from number 1 onwards, and their data.

    Raises:
        NoSuchUpload: The upload does not exist or has ended.
        InvalidPart: A piece is missing or has another ETag.
    """
    template = (await read_index(context, partial(pending_upload, name=name))).template
    if template.version_id not in {IMPORT_UPLOAD, ADDITION_UPLOAD} or not etags:
        raise InvalidPart("The upload must belong to the import, and must have at least one piece.")
    pieces: list[Part] = []
    extents: list[Extent] = []

    def read(snapshot: Snapshot) -> list[FullRow]:
        start = part_row_key(name.upload_id, len(pieces) + 1)
        count = min(_ROWS_PER_READ, len(etags) - len(pieces))
        return snapshot.scan_with_attachments(Table.PARTS, start, count)

    while len(pieces) < len(etags):
        for row_key, value, attachment in await read_index(context, read) or [(b"", b"", b"")]:
            number = len(pieces) + 1
            piece = PART.decode(value) if row_key == part_row_key(name.upload_id, number) else None
            if piece is None or piece.etag != etags[number - 1].strip('"'):
                raise InvalidPart(f"Piece {number} of the upload is missing or has another ETag.")
            pieces.append(piece)
            extents += CONTENT.decode(attachment).extents
    return template, pieces, Content(extents=tuple(extents))


async def abort_uploads_before(context: ServiceContext, bucket: BucketInfo, hlc: int) -> None:
    """Aborts the uploads that earlier passes have left behind."""
    start = prefix = bucket_prefix(bucket.bucket_id)

    def read(snapshot: Snapshot) -> list[Row]:
        return snapshot.scan(Table.UPLOADS, start, prefix_end(prefix), _ROWS_PER_READ)

    while rows := await read_index(context, read):
        for row_key, value in rows:
            upload = UPLOAD.decode(value)
            if upload.template.version_id == IMPORT_UPLOAD and upload.initiated_hlc < hlc:
                name = bucket.bucket_id, *key_of_upload_row(row_key)
                await context.commits.commit(AbortMultipartUpload(new_commit_id(context), *name))
        start = rows[-1][0] + b"\0"
