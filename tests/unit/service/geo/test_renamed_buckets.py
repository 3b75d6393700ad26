"""A bucket that loses its name to another account's bucket keeps its deletions and conflicts."""

import pytest

from rucket.service.geo.conflicts import list_conflicts
from rucket.state.changes import BucketChange, VersionChange
from rucket.state.rows import find_bucket
from rucket.state.versions.object_versions import find_version
from tests.unit.service.replicating_sites import settle
from tests.unit.service.site_buckets import SiteBucket

_RENAMED = "bucket-us-east-1"


async def shared_loser(sites, versioning=""):
    """Returns a region with the older bucket, and two regions that share the newer bucket."""
    ap, eu, us = [SiteBucket(await sites.add(name)) for name in ("ap", "eu", "us")]
    await ap.create(owner="winner")
    await eu.create(versioning)
    await settle(eu.site, us.site)
    return ap, eu, us


def renamed_version(region):
    bucket = find_bucket(region.site.index, _RENAMED)
    return find_version(region.site.index, bucket.bucket_id, "key", None)


@pytest.mark.parametrize("versioning", ["", "Enabled"])
@pytest.mark.parametrize("is_deletion_sent", [False, True])
async def test_a_deleted_object_does_not_return_under_the_new_name(
    sites, versioning, is_deletion_sent
):
    ap, eu, us = await shared_loser(sites, versioning)
    version = await eu.put()
    await settle(eu.site, us.site)
    await eu.delete(version if versioning else None)

    await ap.site.send(us.site)
    if is_deletion_sent:
        await eu.site.send(us.site)
    await ap.site.send(eu.site)
    await us.site.sync_fully(eu.site)
    await eu.site.sync_fully(us.site)

    assert [renamed_version(each) for each in (eu, us)] == [None, None]
    assert eu.site.problems() == us.site.problems() == []


async def test_a_region_renames_its_bucket_before_it_accepts_the_new_name(sites):
    ap, eu, us = await shared_loser(sites)
    version = await eu.put()
    await settle(eu.site, us.site)
    await eu.delete()
    await ap.site.send(us.site)

    bucket_id = find_bucket(us.site.index, _RENAMED).bucket_id
    await us.site.send_changes(eu.site, [VersionChange(bucket_id, _RENAMED, "key", version)])
    await ap.site.send_changes(eu.site, [BucketChange("bucket")])

    assert renamed_version(eu) is None
    assert find_bucket(eu.site.index, f"{_RENAMED}-1") is None


async def test_a_deletion_in_the_winning_bucket_leaves_the_renamed_bucket_alone(sites):
    ap, eu, _ = await shared_loser(sites)
    await eu.put()
    await ap.put()
    await ap.delete()

    await ap.site.sync_fully(eu.site)

    assert renamed_version(eu) is not None


async def test_the_hidden_versions_follow_the_bucket(sites):
    ap, eu, us = await shared_loser(sites)
    await eu.put()
    await us.put()
    await settle(eu.site, us.site)

    await ap.site.send(eu.site)

    assert [each.bucket for each in list_conflicts(eu.site.gateway, "", "").versions] == [_RENAMED]
