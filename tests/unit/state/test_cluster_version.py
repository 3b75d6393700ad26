"""Rules that count once all nodes know them."""

import pytest

from rucket.model.errors import UnknownFormatError
from rucket.state.cluster_version import (
    NEWEST_CLUSTER_VERSION,
    OLDEST_CLUSTER_VERSION,
    cluster_version,
    raise_cluster_version,
)
from rucket.state.commands import RaiseClusterVersion
from tests.unit.fakes import FakeIndex

ID = bytes(16)


def test_a_log_that_says_nothing_has_the_oldest_version_and_none_goes_back() -> None:
    """However late an older command comes."""
    index = FakeIndex()
    with index.transaction() as rows:
        assert cluster_version(rows) == OLDEST_CLUSTER_VERSION
        raise_cluster_version(RaiseClusterVersion(ID, NEWEST_CLUSTER_VERSION), 1, rows)
        assert cluster_version(rows) == NEWEST_CLUSTER_VERSION
        raise_cluster_version(RaiseClusterVersion(ID, OLDEST_CLUSTER_VERSION), 2, rows)
        assert cluster_version(rows) == NEWEST_CLUSTER_VERSION


def test_a_release_stops_where_rules_begin_that_it_does_not_know() -> None:
    """It would make other rows than the nodes of the newer release."""
    index = FakeIndex()
    with index.transaction() as rows, pytest.raises(UnknownFormatError, match="cluster version"):
        raise_cluster_version(RaiseClusterVersion(ID, NEWEST_CLUSTER_VERSION + 1), 1, rows)
