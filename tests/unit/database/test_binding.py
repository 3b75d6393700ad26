"""A node joins only the database of its own cluster."""

import pytest

from rucket.database.binding import check_database, join_database
from rucket.model.errors import ConfigurationError, OperatingError
from rucket.ports.database import Status
from tests.simulator.database import MemoryDatabase
from tests.unit.fakes import FakeRandom


def test_a_node_with_blobs_does_not_start_a_new_cluster():
    database = MemoryDatabase()

    with pytest.raises(ConfigurationError, match="blobs would be deleted"):
        join_database(database, b"owner", FakeRandom(), has_blobs=True)
    assert database.check() is None


@pytest.mark.parametrize(
    ("cluster_id", "owner", "status", "message"),
    [
        (b"other", b"owner", Status.ACTIVE, "than this data directory"),
        (b"id", b"other", Status.ACTIVE, "different cluster.secret"),
        (b"id", b"owner", Status.LOADING, "not finished"),
        (b"id", b"owner", Status.RETIRED, "moved out"),
        (b"id", b"owner", Status.ROLLED_BACK, "gone back in time"),
    ],
)
def test_unusable_tables_are_refused_with_the_cause(cluster_id, owner, status, message):
    database = MemoryDatabase()
    bound = database.create(cluster_id, owner, status).mark._replace(cluster_id=b"id")

    with pytest.raises(OperatingError, match=message):
        check_database(database, b"owner", bound)
