"""A hidden version is restored only into a bucket of the account that it belongs to."""

import pytest

from rucket.model.errors import InvalidBucketState
from rucket.service.geo.conflicts import list_conflicts, restore_conflict
from rucket.state import commands
from tests.unit.jobs.regions.restrictions.lanes import connected, deliver_all


async def test_a_version_is_not_restored_into_the_next_owners_bucket(sites):
    eu, us = await connected(sites, "eu", "us")
    await eu.put("secret")
    await us.delete("secret")
    await deliver_all(eu, us)
    await eu.commit(commands.DeleteBucket, "bucket")
    await eu.site.commit(commands.CreateBucket, "bucket", "stranger")
    (hidden,) = list_conflicts(eu.site.gateway, "", "").versions

    with pytest.raises(InvalidBucketState, match="another account"):
        await restore_conflict(eu.site.gateway, "bucket", "secret", hidden.id)

    await eu.commit(commands.DeleteBucket, "bucket")
    await eu.create()
    await restore_conflict(eu.site.gateway, "bucket", "secret", hidden.id)
    assert eu.version("secret").etag == hidden.etag
