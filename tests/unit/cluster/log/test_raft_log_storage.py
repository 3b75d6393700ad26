"""The Raft log stays within its limit on disk, however small its commands are."""

import asyncio
from contextlib import closing

import pytest

from rucket.cluster.consensus import raft_log
from rucket.cluster.consensus.entries import encode_batch
from rucket.cluster.consensus.raft_log import SnapshotMetadata
from rucket.cluster.log import raft_log_storage
from rucket.cluster.log.raft_log_storage import RaftLogStorage
from rucket.disk.os_disk import OsDisk
from rucket.runtime.asyncio_tasks import AsyncioTasks
from rucket.store.space_budget import SpaceBudget
from rucket.store.wal.wal import Wal
from tests.unit.fakes import FakeClock, FakeRandom

KIB = 1024
LIMIT_BYTES, SEGMENT_BYTES = 128 * KIB, 32 * KIB


@pytest.mark.parametrize("is_disk_small", [False, True])
async def test_small_commands_do_not_fill_the_disk(tmp_path, monkeypatch, is_disk_small):
    monkeypatch.setattr(raft_log, "SUMMARY_INTERVAL_BYTES", SEGMENT_BYTES)
    if is_disk_small:
        monkeypatch.setattr(SpaceBudget, "working_bytes", 0)
        monkeypatch.setattr(raft_log_storage, "_SMALL_DISK_SIZE_BYTES_MIN", LIMIT_BYTES)
    else:
        monkeypatch.setattr(raft_log_storage, "RAFT_LOG_SIZE_BYTES_MAX", LIMIT_BYTES)
    disk, directory, clock, random = OsDisk(), str(tmp_path), FakeClock(), FakeRandom()
    with closing(AsyncioTasks(1)) as tasks:
        wal = Wal(disk, directory, tasks, clock, random, SEGMENT_BYTES)
        storage = RaftLogStorage(disk, directory, lambda: wal, tasks, random, clock)
        storage.open(0)
        log = storage.raft_log
        log.reset_to(SnapshotMetadata(1, 1, 0, ("a/1",)))
        for _ in range(150):
            log.append(encode_batch(1, [b"x" * 100]), log.last_index + 1, 1)
            await storage.write()
            await storage.compact(log.last_index, log.sequence_number_at(log.last_index))
        size_bytes = sum(path.stat().st_size for path in tmp_path.glob("*.wal"))
        wal.close()

    assert size_bytes <= 2 * LIMIT_BYTES
    assert len(log.entries) < 50


def test_the_compaction_index_is_found_without_reading_the_entries():
    """Every step looks for the index while a log is too large but cannot be compacted yet."""

    class Unreadable(list):
        __iter__ = __reversed__ = None

    log = raft_log.RaftLog()
    log.reset_to(SnapshotMetadata(1, 1, 0, ("a/1",)))
    for size_bytes in (10, 10, 20 * KIB, 10, 10, 10):
        log.append(encode_batch(1, [b"x" * size_bytes]), log.last_index + 1, 1)
    log.truncate(log.last_index)
    log.entries = Unreadable(log.entries)

    found = [log.compaction_index(kib * KIB) for kib in (3, 4, 8, 28, 29, 35, 99)]

    assert found == [6, 5, 4, 4, 3, 2, 1]


async def test_periodic_saves_outlast_an_unmounted_directory(tmp_path, monkeypatch, caplog):
    """The watch on the data directory stops the node, with a message that names the cause."""
    monkeypatch.setattr(raft_log_storage, "_PERSIST_INTERVAL_S", 0)
    disk, directory, clock, random = OsDisk(), str(tmp_path / "gone"), FakeClock(), FakeRandom()
    with closing(AsyncioTasks(1)) as tasks:
        wal = Wal(disk, directory, tasks, clock, random, SEGMENT_BYTES)
        storage = RaftLogStorage(disk, f"{directory}/raft", lambda: wal, tasks, random, clock)
        storage.raft_log.reset_to(SnapshotMetadata(1, 1, 0, ("a/1",)))
        storage.consensus_state.observe("a/1", 7)

        saving = asyncio.create_task(storage.save_periodically())
        while not saving.done() and "cannot save" not in caplog.text:
            await asyncio.sleep(0)

        assert saving.cancel()
        await asyncio.wait([saving])
