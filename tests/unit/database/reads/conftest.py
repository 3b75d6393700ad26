"""A database and a local copy whose rows a test sets directly."""

from contextlib import closing

import pytest

from rucket.database.reads.split_reader import SplitIndexReader
from rucket.model.errors import CorruptionError
from rucket.ports.index import SMALL_TABLES, Table
from rucket.runtime.asyncio_tasks import AsyncioTasks
from rucket.state.access.authorization_epoch import AUTHORIZATION_EPOCH
from rucket.state.rows import APPLIED, applied_position
from tests.unit.database.reads.index_database import IndexCopy, IndexDatabase
from tests.unit.fakes import FakeIndex


class SplitNode:
    """A node whose local copy advances only at read barriers."""

    def __init__(self, tasks):
        self.remote, self.local = FakeIndex(), FakeIndex()
        self.statement_count, self.damaged = 0, set()
        self.after_statement = lambda: None
        database = IndexDatabase(self.remote, self._on_statement)
        self.index = SplitIndexReader(IndexCopy(self.local), database, tasks, self.read_barrier)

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
