"""A database and a local copy whose rows a test sets directly."""

from contextlib import closing, contextmanager
from copy import deepcopy

import pytest

from rucket.database.reads.split_reader import SplitIndexReader
from rucket.model.errors import CorruptionError
from rucket.ports.database import Head, Mark, Status
from rucket.ports.index import SMALL_TABLES, KeyGrouping, Table
from rucket.runtime.asyncio_tasks import AsyncioTasks
from rucket.state.authorization_epoch import AUTHORIZATION_EPOCH
from rucket.state.rows import APPLIED, applied_position
from tests.unit.fakes import FakeIndex


class IndexDatabase:
    """Serves the rows of a `FakeIndex`, and passes the keys of each result to `on_statement`."""

    def __init__(self, index, on_statement):
        self._index, self._on_statement = index, on_statement

    @contextmanager
    def snapshot(self):
        yield IndexDatabase(deepcopy(self._index), self._on_statement)

    def fetch(self, keys):
        return self._respond(keys, {key: row for key in keys if (row := self._row(key))})

    def scan(self, ranges, *, with_attachments=False):
        keys = [
            [each.start[:1] + key for key, _ in self._index.scan(*_bounds(each), each.limit)]
            for each in ranges
        ]
        rows = [[(key, *self._row(key)) for key in found] for found in keys]
        if not with_attachments:
            rows = [[(key, value, b"") for key, value, _ in found] for found in rows]
        return self._respond([key for found in keys for key in found], rows)

    def scan_groups(self, keys, grouping):
        shifted = KeyGrouping(grouping.delimiter, grouping.offset - 1)
        rows = self._index.scan_groups(*_bounds(keys), shifted, keys.limit)
        return self._respond([], [(keys.start[:1] + key, value) for key, value in rows])

    def _row(self, key):
        return self._index.get_with_attachment(Table(key[0]), key[1:])

    def _respond(self, keys, result):
        head = Head(Mark(b"", 1, b"", applied_position(self._index)[0]), Status.ACTIVE, b"")
        self._on_statement(keys)
        return head, result


def _bounds(keys):
    stop = keys.stop[1:] if keys.stop[0] == keys.start[0] else None
    return Table(keys.start[0]), keys.start[1:], stop


class SplitNode:
    """A node whose local copy advances only at read barriers."""

    def __init__(self, tasks):
        self.remote, self.local = FakeIndex(), FakeIndex()
        self.statement_count, self.damaged = 0, set()
        self.after_statement = lambda: None
        database = IndexDatabase(self.remote, self._on_statement)
        self.index = SplitIndexReader(self.local, database, tasks, self.read_barrier)

    def write(self, table, key, value):
        position = (applied_position(self.remote)[0] + 1).to_bytes(8) * 2
        self.remote.put(table, key, value, b"attached " + value)
        self.remote.put(Table.META, APPLIED, position)
        if table is Table.BUCKETS:
            self.remote.put(Table.META, AUTHORIZATION_EPOCH, position)

    async def read_barrier(self):
        for table in SMALL_TABLES:
            self.local.put_all(table, self.remote.scan_with_attachments(table, b"", 1000))

    def _on_statement(self, keys):
        self.statement_count += 1
        self.after_statement()
        if not self.damaged.isdisjoint(keys):
            raise CorruptionError("a row", "checksum mismatch")


@pytest.fixture
async def node():
    with closing(AsyncioTasks(1)) as tasks:
        node = SplitNode(tasks)
        node.write(Table.BUCKETS, b"bucket", b"public")
        await node.read_barrier()
        yield node
