"""A restore that omits individual rows is detected."""

import random

import pytest

from rucket.database.binding import check_database
from rucket.database.postgres import row_count, statements
from rucket.model.errors import DataDirectoryError
from rucket.ports.database import Batch, Status, stored_key
from rucket.ports.index import Table
from rucket.state.rows import APPLIED


@pytest.fixture
def database(connect, url, monkeypatch):
    monkeypatch.setattr(row_count, "ROWS_PER_PAGE", 3)
    database = connect(url)
    database.create(b"id", b"owner", Status.ACTIVE)
    _write(database, dict.fromkeys([b"\5a", b"\5b", b"\5c", b"\5d"], (b"value", b"")))
    assert database.start_row_count(lambda: False)
    return database


@pytest.fixture
def restore(postgres, user):
    def load_again(condition="true"):
        postgres.execute(
            f"CREATE TABLE dump AS SELECT * FROM rucket_rows WHERE {condition}; "
            "DELETE FROM rucket_rows; INSERT INTO rucket_rows TABLE dump; DROP TABLE dump",
            user,
        )

    return load_again


def _write(database, rows):
    mark = database.check().mark
    position = mark.position + 1
    rows = rows | {stored_key(Table.META, APPLIED): (position.to_bytes(8) * 2, b"")}
    assert database.append(mark, Batch(position, position, b"", b""), rows)


def _write_randomly(database, seed):
    source = random.Random(seed)
    for _ in range(15):
        keys = (b"\6%d" % number for number in source.sample(range(12), source.randrange(6)))
        _write(database, {key: source.choice([None, (b"value", b"")]) for key in keys})


@pytest.mark.parametrize("condition", ["k <> '\\x0562'", "k <> '\\x0562' AND k <> '\\xff'"])
def test_a_node_does_not_start_after_a_restore_that_omits_a_row(database, restore, condition):
    _write_randomly(database, 1)
    restore()
    check_database(database, b"owner", None)
    _write_randomly(database, 2)

    restore(condition)
    _write_randomly(database, 3)

    with pytest.raises(DataDirectoryError, match="lacks 1 of its rows"):
        check_database(database, b"owner", None)
    database.forget_row_count()
    check_database(database, b"owner", None)


def test_rows_are_counted_only_once_after_a_restore(database, restore, monkeypatch):
    restore()
    assert database.count_missing_rows() == 0
    _write_randomly(database, 1)

    monkeypatch.setattr(statements, "COUNT_ROWS", b"not a statement")

    assert database.count_missing_rows() == 0
    assert database.start_row_count(lambda: False)


def test_deletions_by_an_earlier_release_are_not_reported_as_missing(database, restore):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(statements, "COUNTING_APPEND", statements.APPEND)
        _write(database, {b"\5a": None})
    restore()
    assert database.count_missing_rows() == 0
    assert not database.start_row_count(lambda: False)

    _write_randomly(database, 1)
    assert database.count_missing_rows() == 0
    assert not database.start_row_count(lambda: True)
    assert database.start_row_count(lambda: False)

    restore("k <> '\\x0562'")
    assert database.count_missing_rows() == 1
