"""A single server allocates the space for its next checkpoint."""

from dataclasses import replace

import pytest

from rucket.disk.os_disk import OsDisk
from rucket.store.checkpoints.held_space import (
    adjust_placeholders,
    placeholder_bytes,
    release_placeholders_for_start,
)
from rucket.store.checkpoints.metadata_space import MetadataSpace
from rucket.store.reserve import RESERVE_NAME, Reserve
from rucket.store.wal.repair import create_empty_log
from tests.unit.fakes import FakeRandom

MIB = 1024 * 1024
RESERVE_BYTES = 4 * MIB


class SharedDisk(OsDisk):
    """A disk of 64 MiB, of which another program leaves `usable_bytes`."""

    def __init__(self, root):
        super().__init__()
        self.root, self.usable_bytes = root, 64 * MIB

    def capacity_bytes(self, _path):
        return 64 * MIB

    def free_bytes(self, _path=None):
        files = (path for path in self.root.rglob("*") if path.is_file())
        return self.usable_bytes - sum(path.stat().st_size for path in files)

    def leave(self, free_bytes):
        self.usable_bytes += free_bytes - self.free_bytes()


@pytest.fixture
def space(tmp_path):
    disk, log = SharedDisk(tmp_path), str(tmp_path / "wal")
    create_empty_log(disk, log, 1, 1, FakeRandom())
    return MetadataSpace(disk, str(tmp_path), log, str(tmp_path / "checkpoints"), lambda: 16 * MIB)


def held_bytes(space):
    return placeholder_bytes(space.disk, space.checkpoints)


def test_a_checkpoint_fits_after_another_program_has_filled_the_disk(space):
    available_bytes = space.disk.free_bytes() - space.measure().budget.held_bytes

    adjust_placeholders(space)

    assert space.disk.free_bytes() - space.measure().budget.held_bytes == available_bytes
    space.disk.leave(0)
    assert not space.measure().missing_bytes


@pytest.mark.parametrize(("rows_mib", "held_mib"), [(0.5, 0), (8, 9), (16, 18), (32, 36)])
def test_the_placeholders_follow_the_size_of_the_index(space, rows_mib, held_mib):
    adjust_placeholders(space)

    adjust_placeholders(replace(space, rows_bytes=lambda: int(rows_mib * MIB)))

    assert held_bytes(space) == held_mib * MIB


def test_the_placeholders_leave_a_reserve_for_deletes(space):
    space.disk.leave(RESERVE_BYTES + 3 * MIB)

    adjust_placeholders(space)

    assert space.disk.free_bytes() == RESERVE_BYTES


@pytest.mark.parametrize(("free_mib", "is_released"), [(30, False), (10, True)])
def test_a_start_releases_the_placeholders_if_a_rebuild_would_not_fit(space, free_mib, is_released):
    adjust_placeholders(space)
    space.disk.leave(free_mib * MIB)

    release_placeholders_for_start(space.disk, space.checkpoints)

    assert (held_bytes(space) == 0) == is_released


def test_the_reserve_file_does_not_take_the_space_of_a_checkpoint(space, tmp_path):
    space.disk.leave(19 * MIB)

    Reserve(space.disk, space.root, space.budget).check()

    assert not (tmp_path / RESERVE_NAME).exists()
