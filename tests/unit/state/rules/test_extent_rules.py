"""Bytes of a row that are read from another blob: all else of the row stays."""

from __future__ import annotations

from typing import Any

import msgspec
import pytest

from rucket.model.records import (
    NULL_VERSION,
    Content,
    Extent,
    MultipartUpload,
    Part,
    Restoration,
    Retention,
    Tombstone,
)
from rucket.ports.index import Table
from rucket.state.commands import (
    CreateMultipartUpload,
    ForgetGarbage,
    MergeRemoval,
    MoveExtent,
    PutObject,
    PutPart,
)
from rucket.state.outcomes import Committed, Conflicted
from rucket.state.rows import find_object_with_content, object_row_key
from rucket.state.versions.tombstones import conflicts_of
from tests.unit.state.applied_log import AppliedLog, an_id, in_blobs, keys_of, metadata, recount

KEY = object_row_key(1, "a")


@pytest.fixture
def log() -> AppliedLog:
    log = AppliedLog()
    assert log.make_bucket() == 1
    return log


def _put(log: AppliedLog, key: str, *blobs: int, region: str = "", **more: Any) -> None:
    described = msgspec.structs.replace(metadata(), **more)
    command = PutObject(log.new_id(), 1, key, described, in_blobs(*blobs), region=region)
    shares = any(log.references(*blobs))
    log.committed(msgspec.structs.replace(command, shares_blobs=shares))


def _move(
    log: AppliedLog,
    old: int,
    new: int,
    *,
    table: Table = Table.OBJECTS,
    row_key: bytes = KEY,
    shares_blobs: bool = False,
) -> object:
    extents = Extent(an_id(old), 1), Extent(an_id(new), 1)
    return log.apply(MoveExtent(log.new_id(), table, row_key, *extents, shares_blobs))


def test_nothing_but_the_blob_changes(log: AppliedLog) -> None:
    """Neither dates nor locks, nor that an archived object can be read for a while."""
    kept = {
        "retention": Retention("COMPLIANCE", 1 << 50),
        "legal_hold": True,
        "restoration": Restoration(1, 1 << 50),
        "storage_class": "GLACIER",
    }
    _put(log, "a", 1, 2, 1, **kept)
    before = find_object_with_content(log.index, 1, "a")
    assert before is not None

    assert isinstance(_move(log, 1, 7), Committed)

    assert find_object_with_content(log.index, 1, "a") == (before[0], in_blobs(7, 2, 7))
    assert log.references(1, 2, 7) == [0, 1, 2]
    assert log.garbage() == [an_id(1)]
    recount(log.index)


def test_a_row_that_has_changed_wins(log: AppliedLog) -> None:
    """As does one that is gone, and what can't name blobs at all."""
    _put(log, "a", 1)
    _put(log, "a", 2)

    assert _move(log, 1, 7) == Conflicted()
    assert _move(log, 2, 7, row_key=b"none") == Conflicted()
    assert _move(log, 2, 7, table=Table.BUCKETS, row_key=b"bucket") == Conflicted()
    assert log.references(2, 7) == [1, 0]
    recount(log.index)


def test_a_copy_is_shared_as_long_as_somebody_needs_it(log: AppliedLog) -> None:
    """What was removed from the devices doesn't come back."""
    _put(log, "a", 1)
    _put(log, "b", 1)
    assert isinstance(_move(log, 1, 7), Committed)
    other = object_row_key(1, "b")

    assert isinstance(_move(log, 1, 7, row_key=other, shares_blobs=True), Committed)
    assert log.references(1, 7) == [0, 2]
    _put(log, "a", 3)
    _put(log, "b", 4)
    assert _move(log, 3, 7) == Conflicted(), "it is garbage"
    log.committed(ForgetGarbage(log.new_id(), (an_id(1), an_id(7))))
    assert _move(log, 3, 7, shares_blobs=True) == Conflicted(), "it is gone"
    recount(log.index)


def test_parts_keep_their_ids(log: AppliedLog) -> None:
    """So that who completes the upload finds those it saw."""
    upload_id = log.committed(
        CreateMultipartUpload(log.new_id(), 1, "a", MultipartUpload(b"", 0, "owner", metadata()))
    ).version_id
    part = Part(0, 1, "etag")
    log.committed(PutPart(log.new_id(), 1, "a", upload_id, 3, part, in_blobs(1)))
    (row_key,) = keys_of(log.index, Table.PARTS)
    before = log.index.get(Table.PARTS, row_key)

    assert isinstance(_move(log, 1, 7, table=Table.PARTS, row_key=row_key), Committed)

    assert log.index.get(Table.PARTS, row_key) == before
    assert log.references(1, 7) == [0, 1]
    recount(log.index)


def test_what_has_lost_against_another_region_moves_as_well(log: AppliedLog) -> None:
    """It is kept hidden, with its bytes."""
    _put(log, "a", 1, region="us", home_region="us")
    found = find_object_with_content(log.index, 1, "a")
    assert found is not None
    stone = Tombstone(found[0].hlc + 1, "eu", {}, 0)
    log.committed(MergeRemoval(log.new_id(), 1, "bucket", "a", NULL_VERSION, stone))
    ((row_key, lost),) = conflicts_of(log.index, b"", 9, "")
    assert lost.content == in_blobs(1)

    assert isinstance(_move(log, 1, 7, table=Table.CONFLICTS, row_key=row_key), Committed)

    ((_, after),) = conflicts_of(log.index, b"", 9, "")
    assert after.content == Content(extents=(Extent(an_id(7), 1),))
    assert after.metadata == lost.metadata
    assert log.references(1, 7) == [0, 1]
    recount(log.index)
