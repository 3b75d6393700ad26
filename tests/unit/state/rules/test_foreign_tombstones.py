"""Deletions that arrive while another owner's bucket has the same name in this region."""

import pytest

from rucket.model.records import NULL_VERSION, Tombstone
from rucket.state.cluster_version import NEWEST_CLUSTER_VERSION
from rucket.state.commands import DeleteBucket, MergeRemoval, RaiseClusterVersion
from rucket.state.versions.tombstones import find_tombstone
from tests.unit.state.applied_log import OWNER_ID, AppliedLog


@pytest.fixture
def log():
    log = AppliedLog()
    log.committed(RaiseClusterVersion(log.new_id(), NEWEST_CLUSTER_VERSION))
    return log


def _merge(log, bucket_id, hlc, owner_id):
    stone = Tombstone(hlc, "us", owner_id=owner_id)
    log.committed(MergeRemoval(log.new_id(), bucket_id, "bucket", "key", NULL_VERSION, stone))


def test_a_deletion_applies_once_its_bucket_has_won_the_name(log):
    bucket_id = log.make_bucket()
    _merge(log, 0, 1, "other")
    assert find_tombstone(log.index, "bucket", "key") is None

    log.committed(DeleteBucket(log.new_id(), bucket_id, "bucket"))
    log.make_bucket(owner_id="other")

    assert find_tombstone(log.index, "bucket", "key").hlc == 1


def test_another_owners_deletion_does_not_displace_a_tombstone(log):
    _merge(log, log.make_bucket(), 1, OWNER_ID)
    _merge(log, 0, 2, "other")

    assert find_tombstone(log.index, "bucket", "key").hlc == 1
