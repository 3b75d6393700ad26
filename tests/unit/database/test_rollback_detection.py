"""Detection of a database that has lost commits."""

import random

import pytest

from rucket.database.rollback_detection import (
    CheckedReader,
    RolledBackError,
    contains,
    report_rollback,
)
from rucket.ports.database import Batch, DatabaseUnavailableError, Status
from tests.unit.database.written_database import WrittenDatabase


def _append(database):
    mark = database.head.mark
    assert database.append(mark, Batch(mark.position + 1, mark.position + 1, b"", b""), {})


@pytest.mark.parametrize("seed", range(5))
def test_a_database_contains_exactly_the_marks_of_its_own_history(seed):
    source, database = random.Random(seed), WrittenDatabase()
    history = {database.head.mark}
    backups, seen = [(database.backup(), history)], set(history)

    for _ in range(80):
        chance = source.random()
        if chance < 0.1:
            backup, history = source.choice(backups)
            database.restore(backup)
        if chance < 0.3:
            database.begin_term(database.head.mark, source.randbytes(8), "node")
        else:
            _append(database)
        history = history | {database.head.mark}
        seen |= history
        backups.append((database.backup(), history))
        assert {mark for mark in seen if contains(database, database.head, mark)} == history


def test_a_reader_refuses_rows_that_are_older_than_the_local_copy():
    database = WrittenDatabase()
    old = database.backup()
    _append(database)
    reader = CheckedReader(old, lambda: database.head.mark)

    with pytest.raises(DatabaseUnavailableError):
        reader.fetch(())
    with pytest.raises(DatabaseUnavailableError), reader.snapshot() as snapshot:
        snapshot.scan([])


def test_a_response_from_a_former_primary_does_not_stop_the_cluster():
    primary = WrittenDatabase()
    former = primary.backup()
    _append(primary)
    evidence = former.head, primary.head.mark, "this node"

    assert isinstance(report_rollback(primary, *evidence), DatabaseUnavailableError)
    assert isinstance(report_rollback(former, *evidence), RolledBackError)
    assert (primary.head.status, former.head.status) == (Status.ACTIVE, Status.ROLLED_BACK)
