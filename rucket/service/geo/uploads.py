"""Receives large versions that another region sends in pieces.

The pieces are stored as the parts of an upload that belongs to no bucket, so they survive
connection failures and restarts.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.errors import RegionRejectedError
from rucket.model.records import MultipartUpload, ObjectMetadata, Part
from rucket.model.region_messages import UploadState
from rucket.ports.index import Table
from rucket.service.commits import new_commit_id
from rucket.service.geo.incoming import transfers_of, upload_name
from rucket.service.s3.ingest import commit_new_blobs, ingest
from rucket.state.commands import CreateMultipartUpload, PutPart
from rucket.state.inspection.recount import all_rows
from rucket.state.outcomes import Committed
from rucket.state.rows import TRANSFERS_ID, find_upload, part_number_of_row
from rucket.state.rules.encryption_rules import INACTIVE_KEY

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.model.region_messages import UploadRequest
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext
    from rucket.service.s3.ingest import Digest, Hasher


async def open_upload(context: ServiceContext, request: UploadRequest) -> UploadState:
    """Opens or resumes the transfer of a version, and reports which pieces have already arrived."""
    name = upload_name(request.metadata)

    def find_started(snapshot: Snapshot) -> UploadState | None:
        for started in transfers_of(snapshot, name):
            if started.initiator_id == request.sender:
                parts = all_rows(snapshot, Table.PARTS, started.upload_id)
                numbers = tuple(part_number_of_row(key) for key, _ in parts)
                return UploadState(started.upload_id, numbers)
        return None

    if (state := await context.index.query(find_started)) is not None:
        return state
    is_sealed = request.metadata.encryption is None and context.encryption.is_enabled
    template = ObjectMetadata(
        b"",
        0,
        request.metadata.size_bytes,
        "",
        "",
        storage_class=request.metadata.storage_class,
        encryption=context.encryption.new_record(context.random) if is_sealed else None,
    )
    upload_id = new_commit_id(context)
    upload = MultipartUpload(upload_id, 0, request.sender, template)
    outcome = await context.commits.commit(
        CreateMultipartUpload(upload_id, TRANSFERS_ID, name, upload)
    )
    if outcome == INACTIVE_KEY:
        raise RegionRejectedError(
            "the receiving region's master key is not active on all of its nodes. Run "
            "`rucket admin master-key list` in that region"
        )
    if not isinstance(outcome, Committed):
        raise RegionRejectedError(
            "the receiving region has not joined the other regions. Run `rucket geo join` in "
            "that region"
        )
    return UploadState(upload_id)


async def store_piece(
    context: ServiceContext, name: str, upload_id: bytes, number: int, data: bytes
) -> bool:
    """Durably stores a piece. Returns False if the transfer has ended."""
    upload = await context.index.look_up(
        lambda snapshot: find_upload(snapshot, TRANSFERS_ID, name, upload_id)
    )
    if upload is None:
        return False
    template = upload.template
    stream_id, sealer = context.encryption.new_part(template.encryption, context.random)
    ingested = await ingest(
        context, _Piece(data), template.storage_class, may_be_inline=False, sealer=sealer
    )
    part = Part(0, len(data), "", stream_id=stream_id)
    commit_id = new_commit_id(context)
    command = PutPart(commit_id, TRANSFERS_ID, name, upload_id, number, part, ingested.content)
    return isinstance(await commit_new_blobs(context, command, ingested.content), Committed)


class _Piece:
    """Wraps one piece of a transferred version so that it can be read like a request body.

    The piece has already been verified, and does not need an ETag.
    """

    def __init__(self, data: bytes) -> None:
        self._data = data
        self.size_bytes: int | None = len(data)
        self.md5: Digest = _NoDigest()

    async def read(self) -> bytes:
        """Returns all data on the first call, and empty bytes afterwards."""
        data, self._data = self._data, b""
        return data

    def hashers(self) -> Sequence[Hasher]:
        """Returns an empty tuple, because the data does not need to be hashed."""
        return ()

    def verify(self) -> None:
        """Does nothing, because the data has already been verified."""


class _NoDigest:
    def update(self, data: bytes | bytearray | memoryview, /) -> None:
        """Does nothing, because the digest is never used."""

    def digest(self) -> bytes:
        """Returns an empty digest."""
        return b""
