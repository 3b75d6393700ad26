"""Sending large versions to another region in pieces."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from rucket.model.errors import RegionUnreachableError
from rucket.model.messages.region_messages import (
    Batch,
    BatchResponse,
    Result,
    SentVersion,
    UploadState,
)
from rucket.model.records import Content, Extent
from rucket.service.geo.sending.outgoing import LargeVersion
from rucket.service.geo.sending.piece_sending import PIECE_SIZE_BYTES, send_in_pieces
from tests.unit.fakes import Node
from tests.unit.state.applied_log import metadata

if TYPE_CHECKING:
    from rucket.model.messages.region_messages import UploadRequest

BLOB_ID = bytes(16)
PIECE_COUNT = 4


class _BreakingRegion:
    """Keeps pieces, until the line breaks."""

    name = "us"

    def __init__(self) -> None:
        self.pieces: dict[int, bytes] = {}
        self.sent: list[int] = []
        self.breaks_at = 3
        self.told: list[Batch] = []

    def open_upload(self, request: UploadRequest) -> UploadState:
        del request
        return UploadState(b"upload", tuple(self.pieces))

    def send_piece(self, name: str, upload_id: bytes, number: int, data: bytes) -> None:
        assert name
        assert upload_id == b"upload"
        if number == self.breaks_at:
            raise RegionUnreachableError("the line broke")
        self.sent.append(number)
        self.pieces[number] = data

    def send_changes(self, batch: Batch) -> BatchResponse:
        self.told.append(batch)
        return BatchResponse((Result.TAKEN,))


class _Reader:
    """Names what it was to read."""

    def read_range(self, blob_id: bytes, offset: int, size_bytes: int, compressed) -> bytes:
        assert (blob_id, compressed) == (BLOB_ID, None)
        return f"{offset}+{size_bytes}".encode()


async def test_an_object_that_stopped_half_way_goes_on_where_it_was() -> None:
    """It is told once all of it is there, and no piece is sent twice."""
    other = _BreakingRegion()
    size_bytes = (PIECE_COUNT - 1) * PIECE_SIZE_BYTES + 1
    sent = SentVersion(0, "key", metadata())
    version = LargeVersion(
        Batch("eu", (), (sent,)), Content(extents=(Extent(BLOB_ID, size_bytes),))
    )

    node = Node()
    with pytest.raises(RegionUnreachableError):
        await send_in_pieces(node.tasks, _Reader(), other, version)
    assert not other.told
    other.breaks_at = 0
    await send_in_pieces(node.tasks, _Reader(), other, version)
    node.tasks.close()
    assert other.sent == [1, 2, 3, 4]
    assert other.pieces[PIECE_COUNT] == f"{size_bytes - 1}+1".encode()
    (batch,) = other.told
    assert batch.changes[0].upload_id == b"upload"
