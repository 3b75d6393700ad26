"""A request never reveals a commit that a synchronous failover can still drop."""

from contextlib import closing

import pytest

from rucket.database.reads.split_reader import SplitIndexReader
from rucket.model.errors import NoSuchKey
from rucket.ports.database import Batch, DatabaseUnavailableError, stored_key
from rucket.ports.index import Table
from rucket.runtime.asyncio_tasks import AsyncioTasks
from rucket.state.cluster_version import NEWEST_CLUSTER_VERSION
from rucket.state.commands import CreateBucket, RaiseClusterVersion
from tests.unit.database.written_database import WrittenDatabase
from tests.unit.state.applied_log import OWNER_ID, an_id

pytestmark = pytest.mark.parametrize("method", ["look_up", "query"])


class Node:
    """A node whose database shows a commit that the standby lacks."""

    def __init__(self, tasks):
        self.database = database = WrittenDatabase()
        database.write(RaiseClusterVersion(an_id(1), NEWEST_CLUSTER_VERSION))
        database.write(CreateBucket(an_id(2), "bucket", OWNER_ID))
        self.standby, self.during_barrier = database.backup(), lambda: None
        self.commit()
        self.index = SplitIndexReader(database.local, database, tasks, self.read_barrier)

    def commit(self):
        mark, row = self.database.head.mark, {stored_key(Table.OBJECTS, b"key"): (b"new", b"")}
        assert self.database.append(
            mark, Batch(mark.position + 1, mark.position + 1, b"", b""), row
        )

    async def read_barrier(self):
        self.during_barrier()
        self.database.copy.replace(self.database.head.mark, self._small_rows())

    def _small_rows(self):
        rows = self.database.local.scan_with_attachments(Table.META, b"", 100)
        return {stored_key(Table.META, key): tuple(row) for key, *row in rows}

    def wait_for_standby(self):
        raise DatabaseUnavailableError("the standby does not respond")

    def fail_over(self):
        self.database.restore(self.standby)

    def change_writer(self):
        assert self.database.begin_term(self.database.head.mark, b"next", "node")

    def reuse_position(self):
        self.fail_over()
        self.change_writer()
        self.commit()


@pytest.fixture
async def unconfirmed():
    with closing(AsyncioTasks(1)) as tasks:
        yield Node(tasks)


def _get(rows):
    return rows.get(Table.OBJECTS, b"key")


def _reject(rows):
    _get(rows)
    raise NoSuchKey


@pytest.mark.parametrize("find", [_get, _reject])
@pytest.mark.parametrize("event", [Node.wait_for_standby, Node.fail_over, Node.reuse_position])
async def test_a_read_of_an_unconfirmed_commit_fails(unconfirmed, method, event, find):
    unconfirmed.during_barrier = lambda: event(unconfirmed)

    with pytest.raises(DatabaseUnavailableError):
        await getattr(unconfirmed.index, method)(find)


@pytest.mark.parametrize("changes_writer", [False, True])
async def test_a_read_succeeds_once_its_commit_is_confirmed(unconfirmed, method, changes_writer):
    read = getattr(unconfirmed.index, method)
    if changes_writer:
        unconfirmed.during_barrier = unconfirmed.change_writer

    assert await read(_get) == b"new"
    unconfirmed.during_barrier = unconfirmed.wait_for_standby
    with pytest.raises(NoSuchKey):
        await read(_reject)
