"""A region refuses the deletion of an object until it has the copies that preceded the deletion."""

import pytest

from rucket.model.messages.region_messages import Result
from rucket.model.records import Content, CopiedVersion
from rucket.state import commands
from rucket.state.changes import RemovalChange, VersionChange
from rucket.state.cluster_version import PREVIOUS_CLUSTER_VERSION
from tests.unit.service.replicating_sites import settle
from tests.unit.service.site_buckets import METADATA, SiteBucket


async def with_object(sites, versioning=""):
    eu, us = SiteBucket(await sites.add("eu")), SiteBucket(await sites.add("us"))
    await eu.create(versioning)
    source = await eu.put()
    await settle(eu.site, us.site)
    return eu, us, source


async def copy(bucket, source, key):
    """Returns the change that sends the copy."""
    name = await bucket._commit(
        commands.PutObject,
        key,
        METADATA,
        Content(b"x"),
        bucket_name="bucket",
        versioning=bucket.info.versioning,
        copied_from=CopiedVersion("bucket", "key", source),
    )
    return VersionChange(bucket.info.bucket_id, "bucket", key, name)


async def test_the_second_deletion_of_a_key_waits_for_all_of_its_own_copies(sites):
    eu, us, source = await with_object(sites)
    await copy(eu, source, "earlier")
    await settle(eu.site, us.site)
    await eu.delete()
    await settle(eu.site, us.site)
    source = await eu.put()
    await settle(eu.site, us.site)
    first, second = await copy(eu, source, "first"), await copy(eu, source, "second")
    await eu.delete()
    deletion = eu.site.batch_of([RemovalChange(0, "bucket", "key")])

    await eu.site.send_changes(us.site, [second])
    assert await us.receive(deletion) is Result.NEEDS_REPLACEMENT
    await eu.site.send_changes(us.site, [first])
    assert await us.receive(deletion) is Result.TAKEN


@pytest.mark.parametrize("versioning", ["Enabled", "Suspended"])
async def test_a_repeated_delete_marker_waits_for_the_copy_too(sites, versioning):
    eu, us, source = await with_object(sites, versioning)
    await copy(eu, source, "copy")
    await eu.delete()

    marker = await eu.delete()

    assert await us.receive(eu.message(marker)) is Result.NEEDS_REPLACEMENT


async def test_the_links_of_an_object_stay_in_its_region(sites):
    eu, _, source = await with_object(sites)
    await copy(eu, source, "copy")

    [sent] = eu.message(source).changes

    assert eu.find(source).move.key == "copy"
    assert (sent.metadata.move, sent.awaited) == (None, ())


async def test_a_copy_leaves_its_source_unchanged_until_the_upgrade_is_finalized(sites):
    eu = await SiteBucket(await sites.add("eu", PREVIOUS_CLUSTER_VERSION)).create()
    source = await eu.put()

    await copy(eu, source, "copy")

    assert eu.find(source).move is None
