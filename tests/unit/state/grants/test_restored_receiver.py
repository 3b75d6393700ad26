"""A restored region has outdated objects, so grants wait until it has caught up."""

from dataclasses import replace
from types import SimpleNamespace

import pytest
from msgspec import structs

from rucket.jobs.regions.handshakes import Handshakes
from rucket.model.buckets.configurations import POLICY
from rucket.model.messages.region_messages import Batch
from rucket.model.records import StreamPosition
from rucket.service.commits import store_notes
from rucket.service.geo.membership.joining import join, join_if_new
from rucket.service.geo.progress.full_sync import FullSync
from rucket.service.geo.progress.stream_notes import FULL_SYNC
from rucket.service.geo.receiving.incoming import IncomingChanges
from rucket.state.changes import BucketChange
from rucket.state.regions.delivery_progress import PROGRESS
from rucket.state.rows import applied_position
from rucket.wire.internode.region_server import _handshake
from tests.unit.jobs.regions.restrictions.lanes import Link, Region, connected, public
from tests.unit.state.grants.losses import holds, publish_without_secret, take_snapshot


async def restored(sites, eu, lost, *, first_peer="eu", join=join_if_new):
    """Replaces a region with a cluster that was restored from that region's backup."""
    site = await sites.add()
    await site.restore(lost.site)
    us = Region(site, "us", [first_peer])
    assert await join(site.gateway)
    settings = replace(site.gateway.settings, other_regions=("eu",))
    site.gateway = replace(site.gateway, settings=settings)
    eu.links, us.links = {"us": Link(eu, us)}, {"eu": Link(us, eu)}
    return us


async def shake_hands(us, eu):
    response = await _handshake(SimpleNamespace(context=eu.site.gateway, sender="us"))
    ports = structs.replace(
        us.links["eu"].lane._ports,
        other=SimpleNamespace(name="eu", handshake=lambda _: response),
        observer=SimpleNamespace(
            checked_version=ignore, compared_root_keys=ignore, clock_differs=ignore
        ),
    )
    await Handshakes(ports).perform()


def ignore(*_arguments, **_named):
    pass


async def begin_backfill(eu, us):
    """Does what the stream does when it finds a peer without a position."""
    position = StreamPosition(*applied_position(eu.site.index))
    sync = FullSync(since_hlc=position.hlc + 1, told_from_hlc=position.hlc)
    await eu.links["us"].note(FULL_SYNC.update(sync), position=position)
    await IncomingChanges(us.site.gateway).apply(Batch("eu", (), (), position))
    await shake_hands(us, eu)
    await eu.links["us"].run_lane()


async def finish_backfill(eu, us):
    await eu.site.sync_fully(us.site)
    await eu.links["us"].note(FULL_SYNC.deletion())
    await shake_hands(us, eu)
    await eu.links["us"].run_lane()


@pytest.mark.parametrize("first_peer", ["eu", "ap"])
async def test_a_grant_from_the_lane_waits_for_the_backfill(sites, first_peer):
    eu, us = await connected(sites, "eu", "us")
    us = await restored(sites, eu, us, first_peer=first_peer)

    await publish_without_secret(eu)
    assert not us.allows("secret")
    await begin_backfill(eu, us)
    assert not us.allows("secret")
    await finish_backfill(eu, us)
    assert us.allows("other")


@pytest.mark.parametrize("join", [join_if_new, lambda context: join(context, is_planned=False)])
@pytest.mark.parametrize("version", [{}, {"last_version": 6}])
async def test_a_grant_from_the_stream_waits_for_the_backfill(sites, join, version):
    us, eu = await connected(sites, "us", "eu", **version)
    us = await restored(sites, eu, us, join=join)
    await eu.delete("secret")
    await eu.configure(POLICY, public(""))

    await eu.site.send_changes(us.site, [BucketChange("bucket")])
    assert not us.allows("secret")
    await begin_backfill(eu, us)
    assert not us.allows("secret")
    await finish_backfill(eu, us)
    assert us.allows("other")


async def test_a_revocation_does_not_wait_for_the_backfill(sites):
    eu, us = await connected(sites, "eu", "us")
    await eu.configure(POLICY, public(""))
    await eu.links["us"].deliver()
    us = await restored(sites, eu, us)
    await begin_backfill(eu, us)
    assert us.allows("secret")

    await eu.configure(POLICY, None)
    await eu.links["us"].run_lane()

    assert not us.allows("secret")


async def test_a_grant_is_lost_if_its_region_is_restored_too(sites):
    eu, us = await connected(sites, "eu", "us")
    us = await restored(sites, eu, us)
    restore = take_snapshot(eu)
    await publish_without_secret(eu)

    restore()
    await begin_backfill(eu, us)
    await finish_backfill(eu, us)

    assert not us.allows("secret")
    assert holds(us) == [("changes-lost", "bucket")]


async def test_a_grant_waits_in_a_snapshot_from_before_the_first_report(sites):
    eu, us = await connected(sites, "eu", "us")
    await store_notes(us.site.gateway, PROGRESS.stream, PROGRESS["eu"].deletion())
    restore = take_snapshot(us)
    await eu.links["us"].deliver()
    restore()

    await publish_without_secret(eu)
    assert not us.allows("secret")
    await eu.links["us"].deliver()
    assert us.allows("other")
