"""The purge of a tombstone that also has a later deletion in another owner's bucket."""

from dataclasses import replace

from rucket.jobs.regions.expiry import expire_history
from rucket.model.messages.comparison_messages import PassReport
from rucket.model.records import StreamPosition
from rucket.service.geo.comparison.notes import PAIRS, TOMBSTONE_MS_MIN, PairState, commit_notes
from rucket.service.geo.progress.stream_notes import SENT, STREAM_PREFIX
from rucket.service.geo.recovery.old_state import OldStateGuard
from rucket.state.commands import NoteStream
from tests.unit.service.replicating_sites import Sites, settle
from tests.unit.service.site_buckets import SiteBucket


async def _delete_in_both_buckets():
    """Returns the first owner's region, the second owner's version, and a message with it."""
    sites = Sites()
    us = await SiteBucket(await sites.add("us")).create(owner="first")
    eu = await SiteBucket(await sites.add("eu")).create(owner="second")
    await us.put()
    await us.delete()
    version = await eu.put()
    old_state = eu.message(version)
    await eu.delete()
    await eu.remove()
    await eu.site.send(us.site)
    await us.remove()
    await settle(us.site, eu.site)
    sites.clock.now_ms += 2 * TOMBSTONE_MS_MIN
    return us, version, old_state


async def _purge(site, replicated_hlc=None):
    settings = replace(site.gateway.settings, region="us", other_regions=("eu",))
    gateway = replace(site.gateway, settings=settings)
    now_hlc = gateway.clock.wall_ms() << 16
    clean = PassReport(now_hlc, now_hlc, b"", (b"", b""))
    await commit_notes(gateway, PAIRS["eu"].update(PairState(outbound=clean, inbound=clean)))
    note = SENT.update({"us": replicated_hlc or now_hlc})
    await site.commit(NoteStream, STREAM_PREFIX + "eu", StreamPosition(1, now_hlc), (note,))
    return await expire_history(gateway, OldStateGuard(gateway), conflict_ms=0)


async def test_a_restored_region_does_not_bring_back_the_second_owners_object():
    us, version, old_state = await _delete_in_both_buckets()
    assert await _purge(us.site) == 1

    await us.receive(old_state)

    assert us.find(version) is None
    assert us.info is None


async def test_the_tombstone_stays_while_a_region_may_send_the_second_owners_object():
    us, version, _ = await _delete_in_both_buckets()

    assert await _purge(us.site, replicated_hlc=version.hlc - 1) == 0
