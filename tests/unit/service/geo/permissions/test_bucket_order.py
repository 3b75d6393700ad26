"""Restrictions on buckets and versions overtake object data, and grants do not."""

from dataclasses import replace

import pytest
from msgspec import structs

from rucket.jobs.regions.restrictions import outbox
from rucket.model.buckets import configurations as documents
from rucket.model.buckets.configurations import (
    BucketPlacement,
    PublicAccessBlock,
    encode_configuration,
)
from rucket.model.grant_order import EARLIER_ACCESS, DeliveryProgress
from rucket.model.identifiers.imported_ids import IMPORTED
from rucket.model.records import Content, Retention
from rucket.policy.requester import Requester
from rucket.service.geo.progress.full_sync import FullSync
from rucket.service.geo.progress.pending import PendingVersion
from rucket.service.geo.progress.stream_notes import FULL_SYNC
from rucket.service.geo.requests.global_writes import GlobalWrites
from rucket.service.geo.requests.region_commits import RegionCommits
from rucket.service.geo.sending.peers import Peer
from rucket.service.geo.sending.send_order import Entry, SendOrder, plan
from rucket.state import commands
from rucket.state.changes import BucketChange, VersionChange, changes_of
from rucket.state.commands import DeleteBucket, EndStream, StreamNote
from rucket.state.grants.ordering import EARLIER_STATES_MAX
from rucket.state.grants.pending_grants import pending_grants
from rucket.state.rows import applied_position
from rucket.state.rules.bucket_merging import bucket_state
from rucket.state.versions.object_versions import name_of
from tests.unit.jobs.regions.restrictions.lanes import OWNER, acl, connected, deliver_all, public
from tests.unit.service.site_buckets import METADATA

POLICY = documents.POLICY
BLOCK = encode_configuration(PublicAccessBlock(*[True] * 4))
STRANGER = Requester("stranger", "stranger", "", account_id="1" * 12)
YEAR_2100_MS = 4_102_444_800_000


def attributes(region):
    version = region.version("secret")
    return version.acl, version.legal_hold, version.retention, version.history


async def pair(sites):
    eu, us = await connected(sites, "eu", "us")
    return eu, us, eu.links["us"]


@pytest.mark.parametrize("change", [(POLICY, None), (documents.PUBLIC_ACCESS_BLOCK, BLOCK)])
async def test_a_restriction_overtakes_objects(sites, change):
    eu, us, link = await pair(sites)
    await eu.configure(POLICY, public(""))
    await deliver_all(eu, us)
    assert us.allows("secret")
    await eu.put("backlog")
    await eu.configure(*change)
    await link.run_lane()
    assert not us.allows("secret")


async def test_a_bucket_is_published_only_after_its_secrets_are_deleted(sites):
    eu, us, link = await pair(sites)
    await eu.delete("secret")
    await eu.configure(POLICY, public(""))
    await link.run_lane()
    assert not us.allows("secret")
    await link.deliver()
    assert us.allows("other")
    assert EARLIER_ACCESS not in us.bucket().configurations


async def test_a_grant_does_not_wait_for_another_bucket(sites):
    eu, us, link = await pair(sites)
    await eu.create("busy")
    await eu.put("backlog", "busy")
    await link.run_lane()
    link.restart()
    await eu.configure(POLICY, public(""))
    await link.run_lane()
    assert us.allows("secret")


async def test_a_request_must_pass_every_policy_while_a_change_waits(sites):
    eu, us, link = await pair(sites)
    await eu.configure(POLICY, public("a", "b", "d"))
    await deliver_all(eu, us)
    for prefixes, allowed in [("bcd", "bd"), ("abc", "b")]:
        await eu.put("backlog")
        await eu.configure(POLICY, public(*prefixes))
        await link.run_lane()
        assert "".join(filter(us.allows, "abcd")) == allowed
    assert bucket_state(us.site.index, "bucket") == bucket_state(eu.site.index, "bucket")
    await link.deliver()
    assert "".join(filter(us.allows, "abcd")) == "abc"


async def test_a_lifted_deny_still_applies_to_the_owner_while_it_waits(sites):
    eu, us, link = await pair(sites)
    owner = Requester(OWNER, "owner", "")
    await eu.configure(POLICY, public("").replace(b"Allow", b"Deny"))
    await deliver_all(eu, us)
    await eu.delete("secret")
    await eu.configure(POLICY, None)
    await link.run_lane()
    assert not us.allows("secret", owner)
    await link.deliver()
    assert us.allows("secret", owner)


async def test_many_waiting_policies_keep_the_bucket_row_small(sites):
    eu, us, link = await pair(sites)
    await eu.delete("secret")
    for number in range(EARLIER_STATES_MAX + 2):
        await eu.put("busy")
        await eu.configure(POLICY, public("", str(number)))
        await link.run_lane(2)
    assert len(us.bucket().configurations[EARLIER_ACCESS]) < 100
    assert not us.allows("secret")


async def test_a_delayed_grant_does_not_undo_a_later_revocation(sites):
    eu, us, link = await pair(sites)
    await eu.put("backlog")
    await eu.configure(POLICY, public(""))
    await link.run_lane()
    await us.configure(POLICY, None)
    await deliver_all(eu, us)
    assert not us.allows("secret")
    assert not eu.allows("secret")


async def test_a_local_change_replaces_a_pending_setting(sites):
    eu, us, link = await pair(sites)
    await eu.put("backlog")
    await eu.configure(POLICY, public("a"))
    await link.run_lane()
    await us.configure(POLICY, public(""))
    assert us.allows("secret")
    assert not pending_grants(us.site.index)


@pytest.mark.parametrize("path", ["small object", "full sync", "third region"])
async def test_a_grant_is_pending_on_every_path(sites, path):
    eu, ap, us = await connected(sites, "eu", "ap", "us")
    await eu.put("secret")
    await eu.put("small")
    await eu.configure(POLICY, public(""))
    if path == "small object":
        small = VersionChange(
            eu.bucket().bucket_id, "bucket", "small", name_of(eu.version("small"))
        )
        await eu.site.send_changes(us.site, [small])
    elif path == "full sync":
        await eu.site.send_changes(us.site, [BucketChange("bucket")])
    else:
        await eu.links["ap"].deliver()
        await ap.put("relayed")
        await ap.links["us"].deliver()
    assert POLICY in us.bucket().configurations
    assert not us.allows("secret")
    await eu.links["us"].deliver()  # The third region is not needed for the release.
    assert us.allows("secret")


async def test_a_grant_waits_for_a_full_sync_and_for_pending_versions(sites):
    eu, us, link = await pair(sites)
    since_hlc = applied_position(eu.site.index)[1]
    await eu.put("secret")
    await eu.configure(POLICY, public(""))
    sync = FullSync(since_hlc=since_hlc, told_from_hlc=applied_position(eu.site.index)[1])
    await link.note(FULL_SYNC.update(sync))
    await link.deliver()
    assert not us.allows("secret")
    change = VersionChange(1, "bucket", "secret", name_of(eu.version("secret")))
    location = change.bucket_id, change.bucket_name, change.key
    pending = PendingVersion(*location, change.version, 1, "unreadable").note
    await link.note(FULL_SYNC.deletion(), pending)
    await link.run_lane()
    assert not us.allows("secret")
    await link.note(StreamNote(pending.key, None))
    await link.run_lane()
    assert us.allows("secret")


async def test_a_region_that_lost_changes_ignores_the_reported_progress(sites):
    eu, us, link = await pair(sites)
    await eu.delete("secret")
    await eu.configure(POLICY, public(""))
    link.is_cut = True
    await link.deliver()
    await us.site.commit(EndStream, "heard/eu")
    link.is_cut = False
    await link.run_lane()
    assert not us.allows("secret")


async def test_the_job_list_shows_a_pending_grant(sites):
    eu, us, link = await pair(sites)
    await eu.put("backlog")
    await eu.configure(POLICY, public(""))
    await link.run_lane()
    back = us.links["eu"]
    await back.run_lane(1)
    assert [(each.reason, each.scope) for each in back.lane.job().holds()] == [
        ("region-behind", "bucket")
    ]
    await link.deliver()
    await back.run_lane(1)
    assert not back.lane.job().holds()


async def test_the_deletion_of_a_bucket_does_not_overtake_its_objects(sites):
    eu, us, link = await pair(sites)
    before = bucket_state(us.site.index, "bucket")
    await eu.delete("secret")
    await eu.commit(DeleteBucket, "bucket")
    await link.run_lane()
    assert bucket_state(us.site.index, "bucket") == before


async def test_locks_overtake_objects_but_their_releases_do_not(sites):
    eu, us, link = await pair(sites)
    await eu.put("backlog")
    retention = Retention("GOVERNANCE", YEAR_2100_MS)
    await eu.configure(documents.OBJECT_LOCK, b"enabled")
    await eu.change("secret", legal_hold=True, retention=retention)
    await link.run_lane()
    assert documents.OBJECT_LOCK in us.bucket().configurations
    await eu.change("secret", legal_hold=False)
    await eu.change("secret", retention=Retention("GOVERNANCE", YEAR_2100_MS - 1))
    await link.run_lane()
    assert (us.version("secret").legal_hold, us.version("secret").retention) == (True, retention)
    await link.deliver()
    assert attributes(us) == attributes(eu)


async def test_only_the_narrowing_part_of_an_object_acl_overtakes_objects(sites):
    eu, us, link = await pair(sites)
    await eu.change("secret", acl=acl("public-read"))
    await link.run_lane()
    assert us.allows("secret")
    await link.deliver()
    await eu.put("backlog")
    for name in ("authenticated-read", "public-read"):
        await eu.change("secret", acl=acl(name))
        await link.run_lane()
        assert (us.allows("secret"), us.allows("secret", STRANGER)) == (False, True)
    await link.deliver()
    assert attributes(us) == attributes(eu)


@pytest.mark.parametrize("versioning", ["", "Enabled"])
@pytest.mark.parametrize("ending", ["deleted", "overwritten"])
async def test_a_narrowed_acl_overtakes_objects_after_its_version_has_ended(
    sites, versioning, ending
):
    eu, us, link = await pair(sites)
    if versioning:
        await eu.commit(commands.PutBucketVersioning, "bucket", versioning)
    named = {"bucket_name": "bucket", "versioning": versioning}
    for key in ("narrowed", "tagged"):
        await eu.commit(commands.PutObject, key, METADATA, Content(b"x"), **named)
        await eu.change(key, acl=acl("public-read"))
    await link.run_lane()
    await link.deliver()
    await eu.commit(commands.PutObject, "backlog", METADATA, Content(b"x"), **named)
    await eu.change("narrowed", acl=acl("authenticated-read"))
    await eu.change("tagged", tags={"a": "b"})
    for key in ("narrowed", "tagged"):
        version = name_of(eu.version(key)) if versioning else None
        if versioning or ending == "deleted":
            await eu.commit(commands.DeleteObject, key, version=version, **named)
        if ending == "overwritten":
            await eu.commit(commands.PutObject, key, METADATA, Content(b"y"), **named)
    await link.run_lane()

    assert (us.allows("narrowed"), us.allows("narrowed", STRANGER)) == (False, True)
    assert us.allows("tagged")


async def test_removing_expiry_rules_overtakes_objects(sites):
    eu, us, link = await pair(sites)
    await eu.configure(documents.LIFECYCLE, b"rules")
    await deliver_all(eu, us)
    assert documents.LIFECYCLE in us.bucket().configurations
    await eu.put("backlog")
    await eu.configure(documents.LIFECYCLE, None)
    await link.run_lane()
    assert documents.LIFECYCLE not in us.bucket().configurations


@pytest.mark.parametrize("fault", ["outage", "new leader", "truncated log", "full queue"])
async def test_restrictions_overtake_objects_after_a_fault(sites, monkeypatch, fault):
    eu, us, link = await pair(sites)
    keys = ["secret", "b", "c", "d"]
    for key in keys:
        await eu.put(key)
        await eu.change(key, acl=acl("public-read"))
    await eu.configure(POLICY, public(""))
    await deliver_all(eu, us)
    monkeypatch.setattr(outbox, "QUEUED_MAX", 2 if fault == "full queue" else 100)
    link.is_cut = True
    await eu.put("backlog")
    await eu.configure(POLICY, None)
    for key in keys:
        await eu.change(key, acl=acl("private"))
    await link.run_lane()
    if fault == "truncated log":
        link.truncate_log()
    if fault in ("new leader", "truncated log"):
        link.restart()
    link.is_cut = False
    await link.run_lane()
    assert not any(map(us.allows, keys))


async def test_a_lane_that_is_far_behind_finds_a_revocation_in_the_index(sites, monkeypatch):
    eu, us, link = await pair(sites)
    await eu.configure(POLICY, public(""))
    await deliver_all(eu, us)
    monkeypatch.setattr(outbox, "LAG_RECORDS_MAX", 50)
    for number in range(200):
        await eu.put(str(number))
    await eu.configure(POLICY, None)
    await link.run_lane(10)  # This reads half of the log.
    assert not us.allows("secret")


async def test_an_imported_version_takes_a_restriction(sites):
    eu, us, link = await pair(sites)
    await eu.put("backlog")
    await eu.change("secret", legal_hold=True)
    link.is_cut = True
    await link.run_lane()
    batch = eu.site.batch_of([VersionChange(1, "bucket", "secret", name_of(eu.version("secret")))])
    batch.changes[0].metadata.history.changed[IMPORTED] = 1
    link.is_cut = False
    await link.send_changes(structs.replace(batch, order=link.batches[-1].order))
    assert us.version("secret").legal_hold


async def test_a_grant_follows_the_progress_of_its_own_bucket(sites):
    eu, us, link = await pair(sites)
    await eu.delete("secret")
    deleted_hlc = applied_position(eu.site.index)[1]
    await eu.configure(POLICY, public(""))
    for unfinished in ("bucket", "other"):
        progress = DeliveryProgress(deleted_hlc, {unfinished: deleted_hlc})
        link.lane.stream_progress = lambda progress=progress: progress
        await link.run_lane()
        assert us.allows("secret") == (unfinished == "other")


@pytest.mark.parametrize("change", [{"legal_hold": False}, {"acl": b""}, {"tags": {}}])
async def test_the_stream_sends_an_acl_or_lock_after_the_earlier_changes_in_its_bucket(
    sites, change
):
    eu, _, _ = await pair(sites)
    await eu.put("backlog")
    await eu.change("secret", **change)
    changes = [each for entry in eu.site._log.effective[-2:] for each in changes_of(*entry)]
    order = SendOrder()
    for planned in plan(eu.site.index, changes):
        order.add(Entry(planned, None, sends_data=True))
    versions, updates = order.release()
    assert len(updates) == ("tags" in change)
    order.finish(versions[0])
    assert len(updates + order.release()[1]) == 1


async def test_a_grant_on_a_global_bucket_works_in_both_regions_when_it_returns(sites):
    eu, us, link = await pair(sites)
    await eu.configure(
        documents.PLACEMENT, encode_configuration(BucketPlacement(consistency="Global"))
    )
    await deliver_all(eu, us)
    site = eu.site
    peers = [Peer(link, link, link, link)]
    writes = GlobalWrites(site.gateway, site._outgoing, peers)
    site.gateway = replace(site.gateway, commits=RegionCommits(site._log, "eu", writes))
    await eu.put("page")
    await eu.configure(POLICY, public(""))
    assert us.allows("page")


async def test_idle_lanes_commit_nothing(sites):
    eu, us, link = await pair(sites)
    links = link, us.links["eu"]
    for each in links:
        index = each.sender.site.index
        each.lane.stream_progress = lambda index=index: DeliveryProgress(applied_position(index)[1])
    for each in links * 3:
        await each.run_lane(10)
    before = [applied_position(each.site.index) for each in (eu, us)]
    for each in links * 3:
        await each.run_lane(10)
    assert [applied_position(each.site.index) for each in (eu, us)] == before


@pytest.mark.parametrize("is_recreated", [False, True])
@pytest.mark.parametrize("is_log_lost", [False, True])
async def test_a_revocation_overtakes_objects_after_its_bucket_is_deleted(
    sites, is_recreated, is_log_lost
):
    eu, us, link = await pair(sites)
    await eu.configure(POLICY, public(""))
    await deliver_all(eu, us)
    await eu.configure(POLICY, None)
    await eu.delete("secret")
    await eu.commit(DeleteBucket, "bucket")
    if is_recreated:
        await eu.create()
    if is_log_lost:
        link.truncate_log()

    await link.run_lane()

    assert us.version("secret")
    assert not us.allows("secret")


async def test_the_policy_of_a_recreated_bucket_exposes_no_object_of_the_old_bucket(sites):
    eu, us, link = await pair(sites)
    await eu.delete("secret")
    await eu.commit(DeleteBucket, "bucket")
    await eu.create()
    await eu.configure(POLICY, public(""))

    await link.run_lane()
    assert not us.allows("secret")

    await link.deliver()
    assert us.allows("other")
    assert bucket_state(us.site.index, "bucket").hlc == bucket_state(eu.site.index, "bucket").hlc


@pytest.mark.parametrize("is_lane_first", [False, True])
async def test_a_grant_on_a_recreated_bucket_does_not_wait_for_a_third_region(sites, is_lane_first):
    eu, us, _ = await connected(sites, "eu", "us", "ap")
    await us.put("survivor")
    await eu.delete("secret")
    await eu.commit(DeleteBucket, "bucket")
    await eu.create()
    await eu.configure(POLICY, public(""))

    if is_lane_first:
        await eu.links["us"].run_lane()
    await eu.links["us"].deliver()

    assert EARLIER_ACCESS not in us.bucket().configurations
    assert not us.allows("survivor")  # It was written to the private bucket.


async def test_cluster_version_7_stores_earlier_states_without_their_times(sites):
    eu, us = await connected(sites, "eu", "us", last_version=7)
    await eu.delete("secret")
    await eu.configure(POLICY, public(""))
    await eu.links["us"].run_lane()
    assert us.bucket().configurations[EARLIER_ACCESS].endswith(b"\x91\x91\x81\xa6policy\xc0")
