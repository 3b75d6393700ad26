"""The replication stream sends a version again if its lock has defeated a deletion."""

import pytest

from rucket.jobs.regions.changes import read_changes
from rucket.model.records import Content, StreamPosition, Tombstone, VersionName
from rucket.state import commands
from rucket.state.changes import VersionChange
from rucket.state.cluster_version import NEWEST_CLUSTER_VERSION
from rucket.state.rows import find_bucket
from tests.unit.state.applied_log import OWNER_ID, metadata
from tests.unit.state.joined_regions import Region


class Log:
    def __init__(self, entries):
        self._entries = entries

    def read(self, after, last, _size_bytes_max):
        return self._entries[after:last]


@pytest.mark.parametrize("is_held", [False, True])
def test_only_a_defeated_deletion_sends_the_version_again(is_held):
    region = Region("eu", 0)
    region.committed(commands.RaiseClusterVersion(region.new_id(), NEWEST_CLUSTER_VERSION))
    region.committed(commands.CreateBucket(region.new_id(), "b", OWNER_ID, versioning="Enabled"))
    bucket_id = find_bucket(region.index, "b").bucket_id
    fields = bucket_id, "key", metadata(), Content(b"x")
    put = region.committed(commands.PutObject(region.new_id(), *fields, versioning="Enabled"))
    name, hold = VersionName(put.hlc, put.version_id), commands.ObjectChanges(legal_hold=is_held)
    changed = region.committed(commands.ChangeObject(region.new_id(), bucket_id, "key", name, hold))
    position = StreamPosition(len(region.entries), changed.hlc)

    tombstone = Tombstone(changed.hlc + 1, "us")
    region.committed(commands.MergeRemoval(region.new_id(), bucket_id, "b", "key", name, tombstone))

    changes = read_changes(region.index, Log(region.entries), position, 1 << 20).changes
    assert changes == [VersionChange(bucket_id, "b", "key", name)] * is_held
