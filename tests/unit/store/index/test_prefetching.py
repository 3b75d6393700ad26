"""Prefetching reads the rows of a batch in threads, and never affects the result."""

import asyncio
import threading
from contextlib import closing
from types import SimpleNamespace

import pytest

from rucket.disk.os_disk import OsDisk
from rucket.model.errors import CorruptionError
from rucket.model.records import Content, Extent, ObjectMetadata
from rucket.ports.index import Table
from rucket.ports.log import LogEntry
from rucket.runtime.asyncio_tasks import AsyncioTasks
from rucket.runtime.system import SystemClock, SystemRandom
from rucket.state.apply import apply_entries
from rucket.state.commands import CreateBucket, DeleteObject, PutObject, encode_command
from rucket.state.dry_run import dry_run
from rucket.state.outcomes import Committed, RecentOutcomes
from rucket.state.rows import find_object
from rucket.store.index.prefetching import REVIEW_INTERVAL_S, RowPrefetcher
from rucket.store.index.sqlite_index import SqliteIndex
from rucket.store.store import Store
from rucket.store.wal.wal import Wal

BUCKET = CreateBucket(b"b" * 16, "bucket", "owner")


def put(number, key):
    name = number.to_bytes(16, "big")
    content = Content(extents=(Extent(name, 1),))
    return PutObject(name, 1, key, ObjectMetadata(b"", 0, 1, "etag", "owner"), content)


def entry(number, command):
    return LogEntry(number, number, encode_command(command))


def apply(index, *entries):
    with index.transaction() as transaction:
        apply_entries(entries, transaction, RecentOutcomes(transaction))


def object_rows(index):
    tables = (Table.OBJECTS, Table.BLOB_REFERENCES, Table.GARBAGE)
    with index.snapshot() as snapshot:
        return {(table, *row) for table in tables for row in snapshot.scan(table, b"", None, 99)}


@pytest.fixture
def index(tmp_path):
    with closing(SqliteIndex(str(tmp_path / "index.db"), OsDisk())) as opened:
        yield opened


@pytest.mark.parametrize(
    "command",
    [put(2, "new"), put(2, "old"), DeleteObject(b"d" * 16, 1, "old")],
    ids=["create", "overwrite", "delete"],
)
def test_a_dry_run_reads_the_rows_that_the_command_changes(index, command):
    apply(index, entry(1, BUCKET), entry(2, put(1, "old")))
    before, known = object_rows(index), {}

    with index.snapshot() as snapshot:
        dry_run(entry(3, command), snapshot, known)

    assert object_rows(index) == before
    apply(index, entry(3, command))
    changed = {(table, key) for table, key, _ in before ^ object_rows(index)}
    assert changed
    assert changed <= known.keys()


@pytest.mark.parametrize(("page_count", "is_cold"), [(0, False), (10, False), (100, True)])
def test_prefetching_lasts_only_while_many_commands_read_from_the_disk(page_count, is_cold):
    now_s = block_count = 0
    clock = SimpleNamespace(monotonic_s=lambda: now_s)
    prefetcher = RowPrefetcher(None, None, clock, lambda: block_count)
    assert not prefetcher.should_prefetch(100)

    now_s, block_count = REVIEW_INTERVAL_S, 8 * page_count
    assert prefetcher.should_prefetch(100) == is_cold

    now_s += REVIEW_INTERVAL_S
    assert not prefetcher.should_prefetch(100)


@pytest.mark.parametrize(
    "error",
    [
        CorruptionError("the index", "a row that no command needs is damaged"),
        AssertionError("a rule expects a row that an earlier command of the batch creates"),
    ],
)
async def test_disk_waits_overlap_and_a_failed_prefetch_does_not_fail_the_write(
    tmp_path, index, error
):
    all_reading = threading.Barrier(4, timeout=30)
    visible_rows = []

    def read(_find):
        if all_reading.wait() == 0:
            visible_rows.append(object_rows(index))
        raise error

    clock = SystemClock()
    with (
        closing(AsyncioTasks(8)) as tasks,
        closing(Wal(OsDisk(), str(tmp_path / "wal"), tasks, clock, SystemRandom(), 1 << 20)) as log,
    ):
        prefetcher = RowPrefetcher(read, tasks, clock, lambda: 0)
        prefetcher.should_prefetch = lambda command_count: command_count > 1
        store = Store(log, index, tasks, clock, prefetcher=prefetcher)
        log.open()
        store.recover()
        running = asyncio.ensure_future(store.run())
        await store.commit(BUCKET)
        writes = asyncio.gather(*(store.commit(put(n, str(n))) for n in range(1, 5)))
        await asyncio.wait([writes, running], return_when=asyncio.FIRST_COMPLETED)
        assert not running.done(), running.exception()
        outcomes = await writes
        running.cancel()
        await asyncio.gather(running, return_exceptions=True)

    assert visible_rows == [set()]
    assert all(isinstance(outcome, Committed) for outcome in outcomes)
    with index.snapshot() as snapshot:
        assert all(find_object(snapshot, 1, str(number)) for number in range(1, 5))
