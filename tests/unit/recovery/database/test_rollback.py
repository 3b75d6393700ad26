"""Accepting a database that has gone back in time."""

import pytest

from rucket.ports.database import DatabaseUnavailableError
from rucket.recovery.database.rollback import recover
from tests.simulator.database import MemoryDatabase


def test_a_database_without_its_rows_is_not_accepted(node):
    MemoryDatabase().file.copy_onto(node.database.file)

    with pytest.raises(DatabaseUnavailableError, match="is incomplete"):
        recover(node, is_confirmed=True)
