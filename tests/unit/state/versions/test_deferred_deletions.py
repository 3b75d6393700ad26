"""What takes long is removed in steps, and nobody can tell."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from rucket.model.records import Content, MultipartUpload, Part, VersionName
from rucket.ports.index import Table
from rucket.state.commands import (
    COMMAND_FORMAT_VERSION,
    AbortMultipartUpload,
    ChosenPart,
    ClearLeftovers,
    Command,
    CompleteMultipartUpload,
    CreateMultipartUpload,
    DeleteBucket,
    DeleteObject,
    MoveContent,
    PutBucketVersioning,
    PutObject,
    PutPart,
)
from rucket.state.outcomes import Rejected
from rucket.state.rows import BUCKET, find_bucket, key_of_upload_row
from rucket.state.versions.deferred_deletions import REMOVAL_LIMITS
from tests.unit.state.applied_log import (
    AppliedLog,
    an_id,
    in_blobs,
    keys_of,
    metadata,
    recount,
    removing_at_most,
)
from tests.unit.state.command_logs import command_logs

if TYPE_CHECKING:
    from collections.abc import Callable

LIMIT = REMOVAL_LIMITS[COMMAND_FORMAT_VERSION]


@pytest.fixture
def log() -> AppliedLog:
    """A log with a bucket."""
    made = AppliedLog()
    made.make_bucket()
    return made


def _upload(log: AppliedLog, first_blob: int, part_count: int, key: str = "key") -> bytes:
    """Starts an upload of parts of one blob each; returns its id."""
    upload = MultipartUpload(b"", 0, "owner", metadata())
    upload_id = log.committed(CreateMultipartUpload(log.new_id(), 1, key, upload)).version_id
    for number in range(part_count):
        log.committed(_part(log, upload_id, number + 1, first_blob + number, key))
    return upload_id


def _part(log: AppliedLog, upload_id: bytes, number: int, blob: int, key: str = "key") -> PutPart:
    return PutPart(log.new_id(), 1, key, upload_id, number, Part(0, 1, "e"), in_blobs(blob))


def _row_count(log: AppliedLog) -> int:
    return sum(len(keys_of(log.index, table)) for table in (Table.PARTS, Table.BLOB_REFERENCES))


def _clear(log: AppliedLog) -> int:
    """Removes all that is left; returns in how many steps. None does more than it may."""
    steps = 0
    while True:
        before = _row_count(log)
        if not log.committed(ClearLeftovers(log.new_id())).existed:
            return steps
        assert before - _row_count(log) <= 2 * LIMIT
        recount(log.index)
        steps += 1


def test_a_bucket_is_gone_at_once_and_its_uploads_bit_by_bit(log: AppliedLog) -> None:
    """No part comes to it meanwhile, and another bucket may have its name."""
    _upload(log, 1, 250)
    for number in range(300):
        _upload(log, 1000 + number, 1, f"other-{number:03}")
    before = _row_count(log)

    log.committed(DeleteBucket(log.new_id(), 1, "bucket"))

    assert before - _row_count(log) <= 2 * LIMIT
    assert find_bucket(log.index, "bucket") is None
    (left, *_) = keys_of(log.index, Table.UPLOADS)
    left_key, left_id = key_of_upload_row(left)
    late = _part(log, left_id, 1, 9999, left_key)
    assert log.apply(late) == Rejected("NoSuchBucket")
    assert log.apply(AbortMultipartUpload(log.new_id(), 1, left_key, left_id)) == Rejected(
        "NoSuchBucket"
    )
    assert log.make_bucket() == 2
    assert _clear(log) > 4
    assert keys_of(log.index, Table.UPLOADS) == keys_of(log.index, Table.PARTS) == []
    assert log.garbage() == [an_id(number) for number in (*range(1, 251), *range(1000, 1300))]


def test_an_upload_ends_at_once_and_its_parts_bit_by_bit(log: AppliedLog) -> None:
    """It can't be found any more, nor go on."""
    upload_id = _upload(log, 1, 250)

    log.committed(AbortMultipartUpload(log.new_id(), 1, "key", upload_id))

    assert len(keys_of(log.index, Table.PARTS)) == 250 - LIMIT
    assert log.apply(_part(log, upload_id, 1, 999)).code == "NoSuchUpload"
    assert _clear(log) == 2
    assert len(log.garbage()) == 250


def _delete(log: AppliedLog, name: VersionName, blobs: Content) -> None:
    del name, blobs
    log.committed(DeleteObject(log.new_id(), 1, "key"))


def _overwrite(log: AppliedLog, name: VersionName, blobs: Content) -> None:
    del name, blobs
    log.committed(PutObject(log.new_id(), 1, "key", metadata(), in_blobs(999)))


def _move(log: AppliedLog, name: VersionName, blobs: Content) -> None:
    log.committed(MoveContent(log.new_id(), 1, "key", name, blobs, in_blobs(999), "STANDARD_IA"))


def _delete_version(log: AppliedLog, name: VersionName, blobs: Content) -> None:
    """As a lifecycle rule does, behind a newer version."""
    del blobs
    log.committed(PutBucketVersioning(log.new_id(), 1, "bucket", "Enabled"))
    new = PutObject(log.new_id(), 1, "key", metadata(), in_blobs(999), versioning="Enabled")
    log.committed(new)
    log.committed(DeleteObject(log.new_id(), 1, "key", versioning="Enabled", version=name))


def _replace_null_version(log: AppliedLog, name: VersionName, blobs: Content) -> None:
    """By a delete marker, behind a newer version."""
    del name, blobs
    log.committed(PutBucketVersioning(log.new_id(), 1, "bucket", "Enabled"))
    new = PutObject(log.new_id(), 1, "key", metadata(), in_blobs(999), versioning="Enabled")
    log.committed(new)
    log.committed(PutBucketVersioning(log.new_id(), 1, "bucket", "Suspended"))
    log.committed(DeleteObject(log.new_id(), 1, "key", versioning="Suspended"))


@pytest.mark.parametrize(
    "remove", [_delete, _overwrite, _move, _delete_version, _replace_null_version]
)
def test_an_object_of_many_blobs_gives_them_up_bit_by_bit(
    log: AppliedLog, remove: Callable[[AppliedLog, VersionName, Content], None]
) -> None:
    """Whichever way it goes. Who copied it meanwhile keeps them."""
    blobs = in_blobs(*range(1, 251))
    made = log.committed(PutObject(log.new_id(), 1, "key", metadata(), blobs))

    remove(log, VersionName(made.hlc, made.version_id), blobs)

    assert log.garbage() == []
    other_id = log.make_bucket("other")
    copy = PutObject(log.new_id(), other_id, "copy", metadata(), in_blobs(3), shares_blobs=True)
    log.committed(copy)
    assert _clear(log) == 3
    assert log.garbage() == [an_id(number) for number in range(1, 251) if number != 3]


def test_parts_that_were_not_chosen_are_given_up_bit_by_bit(log: AppliedLog) -> None:
    """The object takes over the references of those that were."""
    upload_id = _upload(log, 1, 0)
    parts = [_part(log, upload_id, number, number) for number in range(1, 401)]
    for part in parts:
        log.committed(part)
    chosen = tuple(ChosenPart(part.part_number, part.commit_id) for part in parts[:150])

    log.committed(
        CompleteMultipartUpload(
            log.new_id(), 1, "key", upload_id, chosen, b"", metadata(), in_blobs(*range(1, 151))
        )
    )

    assert log.references(*range(1, 151)) == [1] * 150
    assert keys_of(log.index, Table.PARTS) == log.garbage() == []
    assert _clear(log) == 3
    assert log.garbage() == [an_id(number) for number in range(151, 401)]


def test_a_thousand_objects_go_without_many_references(log: AppliedLog) -> None:
    """DeleteObjects brings so many commands at once: none of them may take the whole limit."""
    log.committed(PutObject(log.new_id(), 1, "key", metadata(), in_blobs(*range(1, LIMIT + 1))))
    before = _row_count(log)

    log.committed(DeleteObject(log.new_id(), 1, "key"))

    assert _row_count(log) == before
    assert _clear(log) == 1
    assert len(log.garbage()) == LIMIT


def test_parts_of_many_blobs_count_as_many(log: AppliedLog) -> None:
    """A part may be a copy that shares the blobs of a large object."""
    upload_id = _upload(log, 1, 0)
    for number in range(1, LIMIT + 1):
        part = PutPart(
            log.new_id(),
            1,
            "key",
            upload_id,
            number,
            Part(0, 1, "e"),
            in_blobs(*range(number * 1000, number * 1000 + LIMIT // 10)),
        )
        log.committed(part)
    before = _row_count(log)

    log.committed(AbortMultipartUpload(log.new_id(), 1, "key", upload_id))

    assert before - _row_count(log) <= 2 * LIMIT
    assert _clear(log) >= 9
    assert len(log.garbage()) == LIMIT * (LIMIT // 10)


@pytest.mark.thorough
@settings(max_examples=100, suppress_health_check=[HealthCheck.too_slow])
@given(command_logs(), st.integers(1, 4))
def test_nothing_stays_for_ever(commands: list[Command], limit: int) -> None:
    """Once all is cleared, every part has its upload, and every upload its bucket."""
    log = AppliedLog()
    with removing_at_most(limit):
        for command in commands:
            log.apply(command)
        while log.committed(ClearLeftovers(log.new_id())).existed:
            recount(log.index)

    buckets = log.index.scan(Table.BUCKETS, b"", None, 1000)
    bucket_ids = {BUCKET.decode(value).bucket_id for _, value in buckets}
    uploads = keys_of(log.index, Table.UPLOADS)
    assert keys_of(log.index, Table.LEFTOVERS) == []
    assert {int.from_bytes(key[:8], "big") for key in uploads} <= bucket_ids
    assert {key[:-2] for key in keys_of(log.index, Table.PARTS)} <= {key[-16:] for key in uploads}
