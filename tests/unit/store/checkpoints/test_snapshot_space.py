"""A long snapshot neither fills the disk nor leaves a large SQLite WAL behind."""

from contextlib import closing

import pytest

from rucket.disk.os_disk import OsDisk
from rucket.model.errors import StorageFullError
from rucket.ports.index import Table
from rucket.store.checkpoints.retention import CheckpointManager
from rucket.store.checkpoints.snapshot_space import guard_space
from rucket.store.index import sqlite_index
from rucket.store.index.sqlite_index import SqliteIndex, SqliteIndexReader

MIB = 1024 * 1024


class SmallDisk(OsDisk):
    def __init__(self, free_bytes):
        super().__init__()
        self.free_bytes = lambda path: free_bytes.get(path, 1000 * MIB)
        self.capacity_bytes = lambda _: 4 * MIB


@pytest.fixture
def index(tmp_path):
    with closing(SqliteIndex(str(tmp_path / "index.db"), OsDisk(), wal_kept_bytes=MIB)) as opened:
        yield opened


@pytest.fixture
def reader(tmp_path, index):
    index.sync()
    with closing(SqliteIndexReader(str(tmp_path / "index.db"))) as opened:
        yield opened


def write(index, size_mib):
    with index.transaction() as transaction:
        transaction.put(Table.OBJECTS, b"key", bytes([size_mib]) * (size_mib * MIB))


def test_an_idle_index_frees_its_wal_in_steps_after_a_snapshot(
    tmp_path, index, reader, monkeypatch
):
    monkeypatch.setattr(sqlite_index, "_WAL_SHRINK_STEP_BYTES", 2 * MIB)
    sizes_mib = []
    with reader.snapshot() as snapshot:
        assert snapshot.get(Table.OBJECTS, b"key") is None
        write(index, 6)
        index.sync()
        assert index.shrink_wal()
        assert snapshot.get(Table.OBJECTS, b"key") is None

    for _ in range(10):
        index.sync()
        sizes_mib.append((tmp_path / "index.db-wal").stat().st_size // MIB)
        if not index.shrink_wal():
            break

    assert sizes_mib == [6, 4, 2, 1]
    with reader.snapshot() as snapshot:
        assert snapshot.get(Table.OBJECTS, b"key") == b"\6" * (6 * MIB)


def test_a_checkpoint_starts_only_if_the_current_rows_fit(tmp_path, index, reader):
    directory = str(tmp_path / "checkpoints")
    checkpoints = CheckpointManager(SmallDisk({directory: MIB}), directory, reader)
    write(index, 2)

    with pytest.raises(StorageFullError, match=r"needs about 2,\d+,\d+ bytes"):
        checkpoints.take()

    write(index, 0)
    assert checkpoints.take().row_count == 1


def test_a_backup_of_a_full_disk_stops_only_if_the_wal_grows(tmp_path, index, reader):
    paced = []
    pace = guard_space(SmallDisk({str(tmp_path): 0}), reader, "/backup", paced.append)
    pace(1)

    write(index, 1)
    with pytest.raises(StorageFullError, match="writes during the copy"):
        pace(2)
    assert paced == [1]
