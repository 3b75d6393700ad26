"""Deletions that arrive while another owner's bucket has the same name in this region."""

import itertools

import pytest

from rucket.model.records import NULL_VERSION, Tombstone
from rucket.state.cluster_version import NEWEST_CLUSTER_VERSION
from rucket.state.commands import DeleteBucket, MergeRemoval, RaiseClusterVersion
from rucket.state.versions.tombstone_merging import deletion_in_bucket_of
from rucket.state.versions.tombstones import find_any_tombstone, find_tombstone
from tests.unit.state.applied_log import OWNER_ID, AppliedLog


@pytest.fixture
def log():
    log = AppliedLog()
    log.committed(RaiseClusterVersion(log.new_id(), NEWEST_CLUSTER_VERSION))
    return log


def _merge(log, bucket_id, hlc, owner_id, seen=None):
    stone = Tombstone(hlc, "us", seen or {}, owner_id=owner_id)
    log.committed(MergeRemoval(log.new_id(), bucket_id, "bucket", "key", NULL_VERSION, stone))


def test_a_deletion_applies_once_its_bucket_has_won_the_name(log):
    bucket_id = log.make_bucket()
    _merge(log, bucket_id, 1, "other")
    assert find_tombstone(log.index, "bucket", "key") is None

    log.committed(DeleteBucket(log.new_id(), bucket_id, "bucket"))
    log.make_bucket(owner_id="other")

    assert find_tombstone(log.index, "bucket", "key").hlc == 1


def test_another_owners_deletion_does_not_displace_a_tombstone(log):
    bucket_id = log.make_bucket()
    _merge(log, bucket_id, 1, OWNER_ID)
    _merge(log, bucket_id, 2, "other")

    assert find_tombstone(log.index, "bucket", "key").hlc == 1


def _deleted_hlcs(log, *owner_ids):
    row = find_any_tombstone(log.index, "bucket", "key", NULL_VERSION)
    deletions = [deletion_in_bucket_of(log.index, row, owner_id) for owner_id in owner_ids]
    return [deletion and deletion.hlc for deletion in deletions]


@pytest.mark.parametrize("has_bucket", [False, True])
@pytest.mark.parametrize("hlcs", [(1, 2, 3), (3, 2, 1)])
@pytest.mark.parametrize("owner_ids", list(itertools.permutations([OWNER_ID, "other", "third"])))
def test_the_deletions_of_all_owners_are_kept(log, owner_ids, hlcs, has_bucket):
    bucket_id = log.make_bucket() if has_bucket else 0

    for hlc, owner_id in zip(hlcs, owner_ids, strict=True):
        _merge(log, bucket_id, hlc, owner_id)

    assert _deleted_hlcs(log, *owner_ids) == list(hlcs)


def test_a_later_deletion_counts_if_it_arrives_in_another_owners_tombstone(log):
    bucket_id = log.make_bucket()
    _merge(log, bucket_id, 1, "other")

    _merge(log, bucket_id, 2, "third", {"/owner/other": 3})

    assert _deleted_hlcs(log, "other", "third") == [3, 2]
