"""What PostgreSQL does and sends for a read."""

import json
from contextlib import closing

import pytest

from rucket.database.batches import encode_batch, outline_of
from rucket.database.postgres import statements
from rucket.database.postgres.adapter import PostgresDatabase
from rucket.database.postgres.connection import bytea_array
from rucket.database.postgres.pool import Pool
from rucket.database.rollback_detection import CheckedReader
from rucket.model.records import Content
from rucket.ports.database import Batch, DatabaseUnavailableError, KeyRange, Status
from rucket.ports.log import LogEntry
from rucket.runtime.system import SystemClock
from rucket.state.commands import PutObject, encode_command
from tests.support.postgres import PASSWORD
from tests.unit.state.applied_log import an_id, metadata

KEY = b"\5key"


@pytest.fixture
def pool(url):
    with closing(Pool(url, lambda: PASSWORD, SystemClock(), 60, 4)) as pool:
        yield pool


@pytest.fixture
def database(pool):
    database = PostgresDatabase(pool)
    mark = database.create(b"id", b"owner", Status.ACTIVE).mark
    assert database.append(mark, Batch(1, 1, b"", b""), {KEY: (b"value", b"")})
    return database


def _pages_per_fetch(pool):
    explained = b"EXPLAIN (ANALYZE, BUFFERS, FORMAT JSON) " + statements.FETCH
    with pool.connection() as connection:
        result = connection.execute(explained, [bytea_array([KEY])])
    plan = json.loads(result.get_value(0, 0))[0]["Plan"]
    return plan["Shared Hit Blocks"] + plan["Shared Read Blocks"]


def _rewrite_head(postgres, user):
    """Leaves as many versions of the head row as 2,000 commits do."""
    update = "UPDATE rucket_head SET applied = applied + 1"
    postgres.execute(f"DO $$ BEGIN FOR n IN 1..2000 LOOP {update}; END LOOP; END $$", user)


def test_an_open_snapshot_does_not_make_a_read_visit_more_pages(postgres, user, pool, database):
    before = _pages_per_fetch(pool)

    with database.snapshot() as backup:
        backup.fetch([KEY])
        _rewrite_head(postgres, user)

        assert _pages_per_fetch(pool) <= before + 2
        assert database.fetch([KEY])[0].mark.position == 2001


def test_a_snapshot_reads_its_head_only_once(postgres, user, database):
    with database.snapshot() as snapshot:
        head, _ = snapshot.fetch(())
        _rewrite_head(postgres, user)

        assert snapshot.scan([KeyRange(KEY, b"\6", 9)]) == (head, [[(KEY, b"value", b"")]])
        is_open = f"usename = '{user}' AND xact_start IS NOT NULL"
        ((query,),) = postgres.execute(f"SELECT query FROM pg_stat_activity WHERE {is_open}")
        assert "rucket_head" not in query


def test_every_read_of_an_outdated_snapshot_is_refused(database):
    seen = database.fetch(())[0].mark._replace(position=2)
    reader = CheckedReader(database, lambda: seen)

    with reader.snapshot() as snapshot:
        for _ in range(2):
            with pytest.raises(DatabaseUnavailableError, match="lacks commits"):
                snapshot.fetch([KEY])
            database.append(seen._replace(position=1), Batch(2, 2, b"", b""), {})


def test_reads_do_not_need_the_index_on_the_head(postgres, user, database):
    expected = database.fetch([KEY])
    postgres.execute("DROP INDEX rucket_head_newest", user)

    assert database.fetch([KEY]) == expected


def test_the_server_cuts_out_the_outline_of_any_batch(database):
    command = PutObject(an_id(1), 1, "key", metadata(), Content(bytes(9000)))
    entries = [LogEntry(2, 2, encode_command(command))]
    outlined, plain = (encode_batch(entries, {}, with_outline=it).entries for it in (True, False))
    stored = [outlined, plain, b"", b"\2", b"\2\0\0", b"\2\xff\xff\xff\xff damaged"]
    for number, data in enumerate(stored, 2):
        assert database.append(database.fetch(())[0].mark, Batch(number, number, data, b""), {})

    _, batches = database.read_log(1, 1 << 20, outlines=True)

    assert [each.entries for each in batches] == list(map(outline_of, stored))
    assert len(batches[0].entries) < 50
