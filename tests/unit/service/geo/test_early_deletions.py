"""The effect of a deletion in a region that has not received the object yet."""

import pytest

from tests.unit.service.replicating_sites import settle
from tests.unit.service.site_buckets import SiteBucket


@pytest.mark.parametrize("has_arrived", [False, True])
async def test_an_unversioned_object_is_deleted_only_if_it_has_arrived(sites, has_arrived):
    writer = await SiteBucket(await sites.add("eu", 8)).create()
    deleter = SiteBucket(await sites.add("us", 8))
    await writer.put()
    await writer.delete()
    await settle(writer.site, deleter.site)
    await writer.put()
    if has_arrived:
        await settle(writer.site, deleter.site)

    sites.clock.now_ms += 1000
    await deleter.delete()
    await settle(writer.site, deleter.site)

    assert writer.current() == deleter.current()
    assert (writer.current() is None) is has_arrived
