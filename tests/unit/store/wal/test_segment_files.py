"""The size of the segments that a log creates in advance."""

from __future__ import annotations

from typing import TYPE_CHECKING, override

import pytest

from rucket.disk.os_disk import OsDisk, OsFile
from rucket.store.wal.segment_files import SegmentFiles

if TYPE_CHECKING:
    from pathlib import Path

_MIB = 1024 * 1024


class _EmptyDisk(OsDisk):
    """Reports that all of its capacity is free."""

    def __init__(self, capacity_bytes: int) -> None:
        super().__init__()
        self._capacity_bytes = capacity_bytes

    @override
    def capacity_bytes(self, path: str) -> int:
        return self._capacity_bytes

    @override
    def free_bytes(self, path: str) -> int:
        return self._capacity_bytes


@pytest.mark.parametrize(
    ("capacity_mib", "segment_mib", "expected_mib"),
    [(128, 64, 4), (1024, 64, 8), (64, 64, 4), (64, 1, 1), (4096, 8, 8)],
)
def test_a_spare_segment_takes_a_small_part_of_a_small_disk(
    tmp_path: Path, capacity_mib: int, segment_mib: int, expected_mib: int
) -> None:
    """Full-size spares filled the disk of a node again while it recovered from a full disk."""
    files = SegmentFiles(_EmptyDisk(capacity_mib * _MIB), str(tmp_path), segment_mib * _MIB)

    spare = files.preallocate_spare()
    spare.file.close()

    assert spare.size_bytes == expected_mib * _MIB
    assert [path.stat().st_size for path in tmp_path.iterdir()] == [spare.size_bytes]


def test_the_zeros_of_a_spare_reach_the_disk_in_small_steps(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A single sync of 64 MiB stalled the commits of all users for about 100 ms."""
    synced_sizes: list[int] = []
    monkeypatch.setattr(OsFile, "sync_data", lambda file: synced_sizes.append(file.size_bytes()))

    SegmentFiles(OsDisk(), str(tmp_path), 10 * _MIB).create_spare().file.close()

    assert synced_sizes == [4 * _MIB, 8 * _MIB, 10 * _MIB]
