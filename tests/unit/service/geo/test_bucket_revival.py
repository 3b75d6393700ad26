"""Only a live version restores a deleted bucket."""

import pytest
from msgspec import structs

from rucket.model.messages.region_messages import Result
from rucket.state.changes import BucketChange
from tests.unit.service.replicating_sites import settle
from tests.unit.service.site_buckets import SiteBucket

every_version = pytest.mark.parametrize("version", [5, 6])
every_versioning = pytest.mark.parametrize("versioning", ["", "Suspended", "Enabled"])


async def two_regions(sites, versioning="", version=6):
    sender = await SiteBucket(await sites.add("us", version)).create(versioning)
    receiver = SiteBucket(await sites.add("eu", version))
    await settle(sender.site, receiver.site)
    return sender, receiver


@every_version
@every_versioning
@pytest.mark.parametrize("new_owner", [None, "owner", "stranger"])
async def test_a_late_deleted_version_changes_nothing(sites, versioning, version, new_owner):
    sender, receiver = await two_regions(sites, versioning, version)
    name = await sender.put()
    late = sender.message(name)
    await sender.delete(name)
    await sender.remove()
    await settle(sender.site, receiver.site)
    if new_owner:
        await receiver.create(owner=new_owner)
    before = receiver.info

    assert await receiver.receive(late) is Result.GONE
    assert receiver.info == before


@every_version
async def test_a_version_without_its_data_does_not_restore_the_bucket(sites, version):
    sender, receiver = await two_regions(sites, version=version)
    batch = sender.message(await sender.put())
    await receiver.remove()
    offer = structs.replace(batch, changes=(structs.replace(batch.changes[0], data=None),))

    assert await receiver.receive(offer) is Result.WANTED
    assert receiver.info is None


@every_versioning
async def test_a_deletion_just_before_the_commit_keeps_the_bucket_deleted(sites, versioning):
    sender, receiver = await two_regions(sites, versioning)
    name = await sender.put()
    late = sender.message(name)
    await receiver.remove()
    await sender.delete(name)

    await receiver.receive(late, before_commit=lambda: sender.site.send(receiver.site))
    await settle(sender.site, receiver.site)
    assert sender.info is receiver.info is None


@every_version
@every_versioning
async def test_a_live_version_restores_the_bucket(sites, versioning, version):
    sender, receiver = await two_regions(sites, versioning, version)
    name = await sender.put()
    await receiver.remove()

    assert await receiver.receive(sender.message(name)) is Result.TAKEN
    await settle(receiver.site, sender.site)
    assert sender.current() == receiver.current() == name


@pytest.mark.parametrize("deletion_arrives_first", [False, True])
async def test_deleting_a_bucket_during_a_backfill_loses_nothing(sites, deletion_arrives_first):
    sender = await SiteBucket(await sites.add("us")).create()
    name = await sender.put()
    receiver = SiteBucket(await sites.add("eu"))
    await sender.site.send_changes(receiver.site, [BucketChange("bucket")])
    await receiver.remove()
    if deletion_arrives_first:
        await receiver.site.send(sender.site)

    await sender.site.sync_fully(receiver.site)
    await settle(receiver.site, sender.site)
    assert sender.current() == receiver.current() == name
