"""What an erasure removes from the list of conflicts, and what Object Lock protects."""

from rucket.model.messages.conflict_messages import ErasureReply, ErasureRequest
from rucket.service.geo.requests.conflict_erasure import erase_page
from rucket.state.versions.tombstones import conflicts_of
from tests.unit.service.replicating_sites import settle
from tests.unit.service.site_buckets import SiteBucket


async def test_a_locked_version_is_not_erased(sites):
    eu, us = await SiteBucket(await sites.add("eu")).create(), SiteBucket(await sites.add("us"))
    await settle(*sites.all)
    versions = [await each.put() for each in (eu, us)]
    for bucket, version in zip((eu, us), versions, strict=True):
        await bucket.enable_lock()
        await bucket.change(version, legal_hold=True)
    await settle(*sites.all)

    reply = await erase_page(eu.site.gateway, ErasureRequest("bucket", "", b"", is_preview=False))

    assert (reply, eu.hidden()) == (ErasureReply(0, 0, 1, b""), versions[:1])


async def test_a_conflict_between_regular_versions_is_listed_until_its_bucket_is_erased(sites):
    eu = await SiteBucket(await sites.add("eu")).create("Enabled")
    us = SiteBucket(await sites.add("us"))
    await settle(*sites.all)
    versions = [await each.put() for each in (eu, us)]
    await settle(*sites.all)
    request = ErasureRequest("bucket", "", b"", is_preview=False)

    await erase_page(eu.site.gateway, request)
    assert len(conflicts_of(eu.site.index, b"", 10)) == 1

    for version in versions:
        await eu.delete(version)
    await eu.remove()

    assert await erase_page(eu.site.gateway, request) == ErasureReply(0, 0, 0, b"")
    assert not conflicts_of(eu.site.index, b"", 10)
