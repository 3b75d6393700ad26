"""A deletion applies to its own owner's bucket, and to no other bucket of the same name."""

from dataclasses import replace

from rucket.service.geo.receiving.incoming import IncomingChanges
from rucket.state.changes import BucketChange, RemovalChange
from rucket.state.commands import MergeRemoval
from rucket.state.rows import applied_position, find_object
from tests.unit.service.replicating_sites import settle
from tests.unit.service.site_buckets import Interrupted, SiteBucket

REMOVAL = RemovalChange(0, "bucket", "key")


async def _receive_removal(sender, receiver, before_commit):
    context = receiver.site.gateway
    commits = Interrupted(context.commits, before_commit, MergeRemoval)
    await IncomingChanges(replace(context, commits=commits)).apply(sender.site.batch_of([REMOVAL]))


async def test_a_deletion_spares_a_bucket_that_is_renamed_before_the_commit(sites):
    winner = await SiteBucket(await sites.add("eu")).create(owner="first")
    loser = await SiteBucket(await sites.add("us")).create(owner="second")
    bucket_id = loser.info.bucket_id
    await loser.put()
    await winner.put()
    await winner.delete()

    await _receive_removal(
        winner, loser, lambda: winner.site.send_changes(loser.site, [BucketChange("bucket")])
    )

    assert loser.info.owner_id == "first"
    assert find_object(loser.site.index, bucket_id, "key") is not None


async def test_a_deletion_hides_no_version_whose_bucket_is_renamed_before_the_commit(sites):
    eu, us, ap = [SiteBucket(await sites.add(name)) for name in ("eu", "us", "ap")]
    await ap.create(owner="another owner")
    await eu.create()
    await eu.site.send(us.site)
    version = await eu.put()
    await ap.put()
    await ap.delete()

    await us.receive(eu.message(version), lambda: ap.site.send(us.site))

    assert us.info.owner_id == "another owner"
    assert us.hidden() == []


async def test_a_deletion_reaches_a_bucket_that_arrives_before_the_commit(sites):
    eu, us, ap = [SiteBucket(await sites.add(name)) for name in ("eu", "us", "ap")]
    await eu.create()
    await eu.put()
    await eu.site.send(us.site)
    await us.delete()

    await _receive_removal(us, ap, lambda: eu.site.send(ap.site))
    await settle(eu.site, us.site, ap.site)

    assert [each.current() for each in (eu, us, ap)] == [None] * 3


async def test_another_owners_release_does_not_lift_a_legal_hold(sites):
    eu, us, ap = [SiteBucket(await sites.add(name)) for name in ("eu", "us", "ap")]
    await eu.create()
    held = await eu.put()
    await eu.site.send(us.site)
    await ap.create(owner="another owner")
    released = await ap.put()
    for region, version in ((us, held), (ap, released)):
        await region.enable_lock()
        await region.change(version, legal_hold=True)
    await ap.change(released, legal_hold=False)
    await ap.delete(released)
    await eu.delete()
    await eu.remove()

    await ap.site.send_changes(eu.site, [REMOVAL])
    await eu.site.send(us.site)

    assert us.find(held) is not None


async def test_a_repeated_deletion_of_another_owner_is_not_committed_again(sites):
    eu = await SiteBucket(await sites.add("eu")).create()
    us = await SiteBucket(await sites.add("us")).create(owner="another owner")
    await eu.put()
    await eu.delete()
    await eu.site.send_changes(us.site, [REMOVAL])
    position = applied_position(us.site.index)

    await eu.site.send_changes(us.site, [REMOVAL])

    assert applied_position(us.site.index) == position
