"""Room for removals on a full disk."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from rucket.disk.os_disk import OsDisk
from rucket.state.commands import (
    AbortMultipartUpload,
    ChangeObject,
    Command,
    CreateBucket,
    DeleteObject,
    ObjectChanges,
    PutBucketConfiguration,
)
from rucket.state.space_use import consumes_space
from rucket.store.reserve import RESERVE_NAME, Reserve
from tests.simulator.breakable_disk import BreakableDisk

if TYPE_CHECKING:
    from pathlib import Path

_MIB = 1024 * 1024


def _disk(free_mib: int, directory: Path) -> BreakableDisk:
    disk = BreakableDisk(OsDisk())
    disk.free[str(directory)] = free_mib * _MIB
    return disk


def test_a_command_that_stores_something_needs_more_room_than_the_reserve(tmp_path: Path) -> None:
    """The reserve is made where there is room for two, and given back once."""
    disk = _disk(127, tmp_path)
    reserve = Reserve(disk, str(tmp_path))

    reserve.check()
    assert not reserve.has_free_space
    assert not (tmp_path / RESERVE_NAME).exists()

    disk.free[str(tmp_path)] = 128 * _MIB
    reserve.check()
    assert reserve.has_free_space
    assert (tmp_path / RESERVE_NAME).stat().st_blocks * 512 >= 64 * _MIB

    disk.free[str(tmp_path)] = 63 * _MIB
    reserve.check()
    assert not reserve.has_free_space

    assert reserve.release()
    assert not reserve.release()
    assert not (tmp_path / RESERVE_NAME).exists()


def test_a_sparse_copy_of_the_reserve_is_allocated_once_there_is_space(tmp_path: Path) -> None:
    path = tmp_path / RESERVE_NAME
    with path.open("wb") as file:
        file.truncate(64 * _MIB)
    disk = _disk(63, tmp_path)
    reserve = Reserve(disk, str(tmp_path))

    reserve.check()
    assert not reserve.has_free_space
    assert path.stat().st_blocks * 512 < _MIB

    disk.free[str(tmp_path)] = 200 * _MIB
    reserve.check()
    assert reserve.has_free_space
    assert path.stat().st_blocks * 512 >= 64 * _MIB


def test_a_start_takes_the_reserve_only_where_it_may_need_it(tmp_path: Path) -> None:
    """Processes make files when they start."""
    disk = _disk(200, tmp_path)
    reserve = Reserve(disk, str(tmp_path))
    reserve.check()

    reserve.release_for_start()
    assert (tmp_path / RESERVE_NAME).exists()

    disk.free[str(tmp_path)] = 0
    reserve.release_for_start()
    assert not (tmp_path / RESERVE_NAME).exists()


@pytest.mark.parametrize(
    ("command", "expected"),
    [
        (DeleteObject(b"", 1, "key"), True),
        (AbortMultipartUpload(b"", 1, "key", b""), True),
        (PutBucketConfiguration(b"", 1, "bucket", "lifecycle", b"<x/>"), True),
        (PutBucketConfiguration(b"", 1, "bucket", "policy", None), True),
        (PutBucketConfiguration(b"", 1, "bucket", "policy", b"{}"), True),
        (PutBucketConfiguration(b"", 1, "bucket", "website", b"{}"), False),
        (ChangeObject(b"", 1, "key", None, ObjectChanges(legal_hold=False)), True),
        (ChangeObject(b"", 1, "key", None, ObjectChanges(tags={"a": "b"})), False),
        (CreateBucket(b"", "bucket", "owner"), False),
    ],
)
def test_removals_are_told_apart(command: Command, expected: bool) -> None:  # noqa: FBT001
    """A rule removes things later."""
    assert consumes_space(command) is not expected
