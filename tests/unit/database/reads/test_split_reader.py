"""Reads that combine the local copy with the database."""

import asyncio
import random
import threading
from copy import deepcopy

import pytest

from rucket.database.reads.partial_snapshots import RowsNeededError
from rucket.model.errors import CorruptionError
from rucket.ports.database import DatabaseUnavailableError, stored_key
from rucket.ports.index import LARGE_TABLES, KeyGrouping, Table, preload
from rucket.state.access.authorization_epoch import AUTHORIZATION_EPOCH

KEYS = [b"%03d" % number for number in range(200)]


def get_object(snapshot, key=b"key"):
    return snapshot.get(Table.BUCKETS, b"bucket"), snapshot.get(Table.OBJECTS, key)


def fill(node):
    for key in KEYS:
        node.write(Table.OBJECTS, key, key)


async def test_small_tables_need_no_statement(node):
    assert await node.index.look_up(lambda rows: rows.get(Table.BUCKETS, b"bucket")) == b"public"
    assert node.statement_count == 0


async def test_a_direct_read_of_a_large_table_fails_instead_of_finding_nothing(node):
    with node.index.snapshot() as snapshot:
        for table in LARGE_TABLES:
            with pytest.raises(RowsNeededError, match=table.name):
                snapshot.get(table, b"key")
            with pytest.raises(RowsNeededError, match=table.name):
                snapshot.scan(table, b"", None, 1)


async def test_concurrent_lookups_share_a_statement(node):
    fill(node)

    found = await asyncio.gather(*(node.index.look_up(get_object, key) for key in KEYS))

    assert found == [(b"public", key) for key in KEYS]
    assert node.statement_count == 1


@pytest.mark.parametrize("cancels_first", [False, True])
async def test_a_lookup_does_not_reuse_a_statement_in_flight(node, cancels_first):
    has_read, may_return = threading.Event(), threading.Event()
    node.after_statement = lambda: (has_read.set(), may_return.wait(60))
    first = asyncio.create_task(node.index.look_up(get_object))
    await asyncio.to_thread(has_read.wait, 60)
    node.write(Table.OBJECTS, b"key", b"new")
    second = asyncio.create_task(node.index.look_up(get_object))
    await asyncio.sleep(0)
    if cancels_first:
        first.cancel()
    may_return.set()

    assert await second == (b"public", b"new")
    assert first.cancelled() or await first == (b"public", None)


@pytest.mark.parametrize("method", ["look_up", "query"])
@pytest.mark.parametrize("has_epoch", [True, False])
async def test_a_new_object_is_never_combined_with_an_old_policy(node, method, has_epoch):
    node.write(Table.BUCKETS, b"bucket", b"private")
    node.write(Table.OBJECTS, b"key", b"secret")
    for index in () if has_epoch else (node.local, node.remote):
        index.delete(Table.META, AUTHORIZATION_EPOCH)

    assert await getattr(node.index, method)(get_object) == (b"private", b"secret")
    assert node.index.read(lambda rows: rows.get(Table.BUCKETS, b"bucket")) == b"private"


async def test_an_old_object_is_never_combined_with_a_new_policy(node):
    node.write(Table.BUCKETS, b"bucket", b"private")
    node.write(Table.OBJECTS, b"key", b"secret")

    def publish():
        node.after_statement = lambda: None
        node.write(Table.OBJECTS, b"key", b"redacted")
        node.write(Table.BUCKETS, b"bucket", b"public")
        asyncio.run(node.read_barrier())

    node.after_statement = publish

    assert await node.index.look_up(get_object) == (b"public", b"redacted")


@pytest.mark.parametrize("seed", range(20))
async def test_a_lookup_sees_one_state_although_writes_follow_every_statement(node, seed):
    rng, states = random.Random(seed), []
    tables = [Table.OBJECTS, Table.PARTS, Table.BUCKET_STATISTICS, Table.BUCKETS]
    keys = [b"a", b"a/1", b"a/2", b"b"]

    def write():
        for table in tables[: rng.choice([3, 3, 4])]:
            for key in rng.sample(keys, 3):
                node.write(table, key, rng.randbytes(4))
        states.append(deepcopy(node.remote))

    reads = [
        *[("get",), ("get_with_attachment",), ("scan", None, 2)] * 5,
        ("scan", b"b", 1000),
        ("scan_with_attachments", 2),
        ("scan_groups", b"c", KeyGrouping(b"/", 1), 9),
    ]
    plan = [(rng.choice(tables), rng.choice(keys), *rng.choice(reads)) for _ in range(seed % 10)]
    plan.append((Table.OBJECTS, b"a", "get"))

    def find(snapshot):
        return [getattr(snapshot, name)(table, key, *more) for table, key, name, *more in plan]

    write()
    node.after_statement = write

    assert await node.index.look_up(find) in map(find, states)


@pytest.mark.parametrize("method", ["look_up", "query"])
async def test_an_outage_fails_all_queued_reads_at_once_and_ends_by_itself(node, method):
    read, are_queued = getattr(node.index, method), threading.Event()

    def fail():
        are_queued.wait(60)
        raise DatabaseUnavailableError("no response")

    node.after_statement = fail
    reads = asyncio.gather(*(read(get_object) for _ in range(20)), return_exceptions=True)
    await asyncio.sleep(0)
    are_queued.set()

    assert {type(each) for each in await reads} == {DatabaseUnavailableError}
    assert node.statement_count == 1
    node.after_statement = lambda: None
    assert await read(get_object) == (b"public", None)


async def test_a_damaged_row_fails_only_its_own_lookup(node):
    fill(node)
    node.damaged.add(stored_key(Table.OBJECTS, KEYS[0]))

    lookups = (node.index.look_up(get_object, key) for key in KEYS)
    first, *others = await asyncio.gather(*lookups, return_exceptions=True)

    assert isinstance(first, CorruptionError)
    assert others == [(b"public", key) for key in KEYS[1:]]


@pytest.mark.parametrize("method", ["look_up", "query"])
async def test_preloaded_rows_take_one_statement(node, method):
    fill(node)

    def find(snapshot):
        preload(snapshot, [Table.OBJECTS], [*KEYS, b"missing"])
        return [snapshot.get(Table.OBJECTS, key) for key in [*KEYS, b"missing"]]

    assert await getattr(node.index, method)(find) == [*KEYS, None]
    assert node.statement_count == 1


async def test_the_attachments_of_scanned_rows_are_read_ahead(node):
    fill(node)

    def find(snapshot):
        rows = snapshot.scan(Table.OBJECTS, b"", None, 1000)
        return [snapshot.get_with_attachment(Table.OBJECTS, key)[1] for key, _ in rows]

    assert await node.index.query(find) == [b"attached " + key for key in KEYS]
    assert node.statement_count == 3
