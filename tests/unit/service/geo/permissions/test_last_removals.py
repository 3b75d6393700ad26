"""A region knows the timestamp of its last removal, and reports how far its removals have come."""

import pytest

from rucket.model.grant_order import DeliveryProgress, RemovalProgress
from rucket.model.records import Content
from rucket.service.geo.progress.full_sync import FullSync
from rucket.service.geo.progress.stream_notes import FULL_SYNC
from rucket.state import commands
from rucket.state.grants.pending_grants import reported_progress
from rucket.state.regions.delivery_progress import PROGRESS
from rucket.state.regions.removals import last_removal_hlc
from rucket.state.rows import applied_position
from tests.unit.jobs.regions.restrictions.lanes import acl, connected
from tests.unit.service.site_buckets import METADATA


def _last(region, bucket="bucket"):
    return last_removal_hlc(region.site.index, bucket)


def _now(region):
    return applied_position(region.site.index)[1]


async def test_a_write_of_a_new_key_is_not_a_removal(sites):
    us, eu = await connected(sites, "us", "eu")
    await us.put("new")
    await us.change("new", legal_hold=False)
    assert (_last(us), _last(us, ""), _last(eu)) == (0, 0, 0)


@pytest.mark.parametrize("versioning", ["", "Enabled", "Suspended"])
@pytest.mark.parametrize("kind", ["overwrite", "deletion", "acl", "tags"])
async def test_a_removal_counts_only_in_its_bucket_and_region(sites, kind, versioning):
    us, eu = await connected(sites, "us", "eu")
    if versioning:
        await us.commit(commands.PutBucketVersioning, "bucket", versioning)
    named = {"bucket_name": "bucket", "versioning": versioning}
    if kind == "overwrite":
        await us.commit(commands.PutObject, "secret", METADATA, Content(b"y"), **named)
    elif kind == "deletion":
        await us.commit(commands.DeleteObject, "secret", **named)
    else:
        await us.change("secret", **{kind: acl("private") if kind == "acl" else {}})
    assert (_last(us), _last(us, ""), _last(us, "other")) == (_now(us), _now(us), 0)
    await us.links["eu"].deliver()
    assert _last(eu, "") == 0


async def test_the_last_removal_outlives_its_bucket(sites):
    us, _ = await connected(sites, "us", "eu")
    await us.delete("secret")
    await us.commit(commands.DeleteBucket, "bucket")
    deleted_hlc = _now(us)
    await us.create()
    assert _last(us) == deleted_hlc


async def test_every_change_before_the_upgrade_counts_as_a_removal(sites):
    _, eu = await connected(sites, "us", "eu", last_version=8)
    await eu.put("secret")
    assert _last(eu) == 0
    assert "eu" not in eu.version("secret").history.seen
    await eu.site.commit(commands.RaiseClusterVersion, 9)
    assert _last(eu) == _last(eu, "other") == _now(eu)


async def test_a_write_becomes_a_removal_when_the_version_that_it_beats_arrives(sites):
    us, eu = await connected(sites, "us", "eu")
    await us.put("key")
    eu.site.gateway.clock.now_ms = us.site.gateway.clock.now_ms + 1000
    await eu.put("key")
    assert _last(eu) == 0
    await us.links["eu"].deliver()
    assert _last(eu) > eu.version("key").hlc


@pytest.mark.parametrize("names", [("us", "eu"), ("us", "eu", "ap")], ids=len)
async def test_a_first_sync_delays_the_report_if_a_third_region_may_have_removed_objects(
    sites, names
):
    us, eu, *others = await connected(sites, *names)
    await us.delete("secret")
    link, sync = us.links["eu"], FullSync(since_hlc=_now(us) + 1, told_from_hlc=_now(us))
    await link.note(FULL_SYNC.update(sync))
    await link.deliver()
    assert (reported_progress(eu.site.index)["us"].removals_hlc() < _last(us)) == bool(others)
    await link.note(FULL_SYNC.deletion())
    await link.run_lane(4)
    assert reported_progress(eu.site.index)["us"].removals_hlc() >= _last(us)


def test_the_progress_of_removals_is_never_below_the_complete_progress():
    removals = RemovalProgress(90, {"held": 11, "both": 41})
    progress = DeliveryProgress(50, {"uploads": 21, "both": 31}, removals=removals)
    names = "held", "uploads", "both", "other", ""
    assert [progress.removals_hlc(name) for name in names] == [50, 90, 40, 90, 40]
    assert DeliveryProgress(50, {"uploads": 21}).removals_hlc() == 20
    assert PROGRESS.codec.decode(PROGRESS.codec.encode(progress)) == progress
