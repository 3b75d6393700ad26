"""Receives large versions that another region sends in pieces.

The pieces are stored as the parts of an upload that belongs to no bucket, so they survive
connection failures and restarts. The upload's initiator is the sending region, followed by ``/``
and the piece size if the sender has chosen one. A sender that knows only the fixed size of earlier
releases therefore never resumes a transfer with other pieces. The ETag of the upload's template
holds `UploadRequest.layout`, so that pieces of different replicas are never combined. Its
user metadata records whether the pieces are to be compressed.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.model.errors import RegionRejectedError
from rucket.model.messages.region_messages import PIECE_SIZE_BYTES_MAX, UploadState
from rucket.model.records import MultipartUpload, ObjectMetadata, Part
from rucket.ports.index import Table
from rucket.service.commits import new_commit_id
from rucket.service.geo.receiving.incoming import transfers_of, upload_name
from rucket.service.geo.receiving.received_data import may_compress, store_received
from rucket.service.s3.ingest import commit_new_blobs
from rucket.state.commands import CreateMultipartUpload, PutPart
from rucket.state.inspection.recount import all_rows
from rucket.state.outcomes import Committed
from rucket.state.rows import TRANSFERS_ID, find_upload, part_number_of_row
from rucket.state.rules.encryption_rules import INACTIVE_KEY

if TYPE_CHECKING:
    from rucket.model.messages.region_messages import UploadRequest
    from rucket.model.records import Content
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext

_COMPRESSED: Final = {"compression": "zstd"}


async def open_upload(context: ServiceContext, request: UploadRequest) -> UploadState:
    """Opens or resumes the transfer of a version, and reports which pieces have already arrived."""
    name = upload_name(request.metadata)
    piece_bytes = request.piece_size_bytes
    if not 0 < piece_bytes <= PIECE_SIZE_BYTES_MAX:
        piece_bytes = 0

    def find_started(snapshot: Snapshot) -> UploadState | None:
        for started in transfers_of(snapshot, name):
            sender, _, started_bytes = started.initiator_id.partition("/")
            is_same = sender == request.sender and started.template.etag in ("", request.layout)
            if is_same and (piece_bytes or not started_bytes):
                parts = all_rows(snapshot, Table.PARTS, started.upload_id)
                numbers = tuple(part_number_of_row(key) for key, _ in parts)
                return UploadState(started.upload_id, numbers, int(started_bytes or 0))
        return None

    if (state := await context.index.query(find_started)) is not None:
        return state
    is_sealed = request.metadata.encryption is None and context.encryption.is_enabled
    compresses = request.is_compressed and may_compress(context, request.metadata)
    template = ObjectMetadata(
        b"",
        0,
        request.metadata.size_bytes,
        request.layout,
        "",
        user_metadata=_COMPRESSED if compresses else {},
        storage_class=request.metadata.storage_class,
        encryption=context.encryption.new_record(context.random) if is_sealed else None,
    )
    upload_id = new_commit_id(context)
    initiator = f"{request.sender}/{piece_bytes}" if piece_bytes else request.sender
    upload = MultipartUpload(upload_id, 0, initiator, template)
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
    if is_sealed and not request.metadata.size_bytes:
        # The sender has no piece, but even an empty body needs an encrypted chunk.
        await store_piece(context, name, upload_id, 1, b"")
    return UploadState(upload_id, (), piece_bytes)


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
    content = await store_received(
        context,
        data,
        template.storage_class,
        sealer,
        compresses=template.user_metadata == _COMPRESSED,
    )
    part = Part(0, len(data), "", stream_id=stream_id)
    return await commit_piece(context, name, upload_id, number, part, content)


async def commit_piece(
    context: ServiceContext, name: str, upload_id: bytes, number: int, part: Part, content: Content
) -> bool:
    """Adds a piece whose blobs are new and durable. Returns False if the transfer has ended."""
    commit_id = new_commit_id(context)
    command = PutPart(commit_id, TRANSFERS_ID, name, upload_id, number, part, content)
    return isinstance(await commit_new_blobs(context, command, content), Committed)
