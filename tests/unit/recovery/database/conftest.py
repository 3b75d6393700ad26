"""A stopped node whose database is in memory."""

from functools import partial

import pytest

from rucket.cli.offline.database import offline_tasks
from rucket.database.binding import write_binding
from rucket.datadir.data_directory import DataDirectory
from rucket.disk.os_disk import OsDisk
from rucket.recovery.database.stopped_node import StoppedNode
from rucket.runtime.system import SystemClock, SystemRandom
from rucket.state.commands import CreateBucket
from rucket.store.index.sqlite_index import SqliteIndex
from tests.unit.database.written_database import WrittenDatabase
from tests.unit.state.applied_log import OWNER_ID, an_id


@pytest.fixture
def node(tmp_path):
    database, directory = WrittenDatabase(), DataDirectory(str(tmp_path), OsDisk())
    database.write(CreateBucket(an_id(1), "bucket", OWNER_ID))
    write_binding(directory.disk, directory.database_binding, database.head.mark)
    with offline_tasks() as tasks:
        ports = partial(SqliteIndex, disk=directory.disk), tasks, SystemClock(), SystemRandom()
        yield StoppedNode("one", directory, database, b"owner", *ports, lambda *_: None)
