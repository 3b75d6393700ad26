"""A move never retires the database in favor of missing metadata."""

import pytest

from rucket.database.binding import write_binding
from rucket.model.errors import OperatingError
from rucket.ports.database import Status
from rucket.recovery.database.move_out import move_out
from tests.simulator.database import MemoryDatabase


def test_a_database_without_its_rows_is_not_copied(node):
    MemoryDatabase().file.copy_onto(node.database.file)

    with pytest.raises(OperatingError, match="is incomplete"):
        move_out(node, is_confirmed=True)
    assert node.database.head.status is Status.ACTIVE


def test_a_move_is_not_cancelled_after_the_embedded_metadata_was_deleted(node):
    unused = node.database.head.mark._replace(term=0, term_id=b"")
    node.database.replace_head(node.database.head, unused, Status.ACTIVE)
    write_binding(node.directory.disk, node.directory.database_binding, unused)

    with pytest.raises(OperatingError, match="cannot be cancelled"):
        move_out(node, is_confirmed=True)
    assert node.database.head.status is Status.ACTIVE
