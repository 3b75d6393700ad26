"""Lifecycle rules never act on incomplete or stale state."""

import random
from dataclasses import replace

import pytest

from rucket.jobs.lifecycle import LifecyclePass
from rucket.model import configurations as c
from rucket.model import replication
from rucket.model.comparison_messages import Gap, PassReport
from rucket.model.errors import CommitUnknownError, MajorityLostError, RegionUnreachableError
from rucket.model.records import MultipartUpload, StreamPosition
from rucket.model.region_messages import PROTOCOL_VERSION, Batch, BatchResponse, RegionHandshake
from rucket.model.version_ids import version_id_of
from rucket.ports.log import LogEntry
from rucket.service.bucket_replication.notes import stream_name
from rucket.service.geo import catch_up
from rucket.service.geo.catch_up import IncompleteStateError
from rucket.service.geo.comparison.notes import PairState, commit_notes, pair_note
from rucket.service.geo.incoming import IncomingChanges
from rucket.state import commands
from rucket.state.delivery.events import event_of
from rucket.state.rows import applied_position
from tests.unit.service.replicating_sites import settle
from tests.unit.service.site_buckets import METADATA, Interrupted, SiteBucket

VERSIONING = ["", "Suspended", "Enabled"]
EXPIRE = {"expiration": c.LifecycleExpiration(days=1)}
MARKERS = {"expiration": c.LifecycleExpiration(expired_object_delete_marker=True)}


@pytest.fixture(autouse=True)
def _allow_slow_commits(monkeypatch):
    """Each commit of a site takes two simulated seconds."""
    monkeypatch.setattr(catch_up, "TIMEOUT_S_MIN", 60.0)
    monkeypatch.setattr(catch_up, "COMMIT_S_MAX", 60.0)


class Observer(list):
    acted = list.append
    waiting_s = 0.0

    def waits(self, duration_s):
        self.waiting_s = duration_s


class Link:
    """The other region as the home region sees it, and the tasks that call that region."""

    name = "other"

    def __init__(self, home, other):
        self.home, self.other = home.site, other.site
        self.fault = ""
        self.sent_hlc = 0

    async def flush(self):
        await self.other.send(self.home)
        position = StreamPosition(*applied_position(self.other.index))
        await IncomingChanges(self.home.gateway).apply(Batch(self.name, (), (), position))
        self.sent_hlc = position.hlc

    async def handshake(self, region):
        clock = self.other.gateway.clock
        if self.fault == "unreachable":
            raise RegionUnreachableError("connection refused")
        if self.fault == "backlog":
            clock.now_ms += 400_000
        sent = {region: self.sent_hlc + (self.fault == "lost data")}
        told = {} if self.fault == "full sync" else sent
        return RegionHandshake(PROTOCOL_VERSION, self.name, self.name, clock.now_ms, told=told)

    async def send_changes(self, batch):
        response = await IncomingChanges(self.other.gateway).apply(batch)
        if self.fault != "backlog":
            await self.flush()
        return BatchResponse(response.results) if self.fault == "old release" else response

    def run_blocking(self, method, argument):
        return method(argument)

    def within(self, _timeout_s, work):
        return work


async def set_rule(bucket, **actions):
    rule = c.LifecycleRule(status="Enabled", filter=c.LifecycleFilter(), **actions)
    document = c.encode_configuration(c.LifecycleConfiguration(rule=(rule,)))
    await bucket.configure(c.LIFECYCLE, document if actions else None)


def report(**findings):
    return PassReport(1, 1, b"", (b"", b""), **findings)


async def set_comparison(home, inbound):
    await commit_notes(home.site.gateway, pair_note("other", PairState(inbound=inbound)))


async def standalone(sites, versioning, version=6, **actions):
    bucket = await SiteBucket(await sites.add(version=version)).create(versioning)
    await set_rule(bucket, **actions)
    return bucket


async def two_regions(sites, versioning, version=6, **actions):
    home = await SiteBucket(await sites.add("us-east-1", version)).create(versioning)
    other = SiteBucket(await sites.add("other", version))
    await set_rule(home, **actions)
    await settle(home.site, other.site)
    await set_comparison(home, report())
    link = Link(home, other)
    await link.flush()
    return home, other, link


def lifecycle(bucket, link=None, before_commit=None, observer=None):
    context = bucket.site.gateway
    context = replace(context, commits=Interrupted(context.commits, before_commit))
    observer = Observer() if observer is None else observer
    return LifecyclePass(context, observer, 1, regions=[link] if link else [], region_tasks=link)


@pytest.mark.parametrize("version", [5, 6])
@pytest.mark.parametrize("fault", ["", "old release"])
async def test_a_rule_that_another_region_removed_is_not_applied(sites, version, fault):
    home, other, link = await two_regions(sites, "", version, **EXPIRE)
    name, link.fault = await home.put(), fault
    await set_rule(other)

    assert await lifecycle(home, link).run() == 0
    assert home.current() == name


@pytest.mark.parametrize(
    ("fault", "reason"),
    [
        ("unreachable", "region other is unavailable"),
        ("full sync", "has not finished backfilling"),
        ("lost data", "has not finished backfilling"),
        ("backlog", "have not arrived yet"),
    ],
)
async def test_the_job_reports_why_it_waits_and_resumes(sites, fault, reason):
    home, _, link = await two_regions(sites, "", **EXPIRE)
    name, link.fault, observer = await home.put(), fault, Observer()
    job = lifecycle(home, link, observer=observer).job(3600)

    await job.step()
    sites.clock.now_ms += 100_000
    assert (await job.step()).pause_s < 10
    assert [reason in each.detail for each in job.holds()] == [True]
    assert observer.waiting_s >= 100
    assert home.current() == name

    link.fault = ""
    assert (await job.step()).pause_s == 3600
    assert (home.current(), job.holds(), observer.waiting_s) == (None, [], 0)


@pytest.mark.parametrize("version", [4, 5, 6])
@pytest.mark.parametrize("versioning", VERSIONING)
async def test_an_expiration_reaches_the_other_region(sites, versioning, version):
    home, other, link = await two_regions(sites, versioning, version, **EXPIRE)
    await other.put()
    await link.flush()

    assert await lifecycle(home, link).run() == 1
    await settle(home.site, other.site)
    assert home.current() is other.current() is None
    assert await home.versions() == await other.versions()


@pytest.mark.parametrize("seed", range(18))
async def test_a_concurrent_write_stays_current_after_any_history(sites, seed):
    choose = random.Random(seed).choice
    home, other, link = await two_regions(sites, VERSIONING[seed % 3], **EXPIRE)
    for _ in range(seed // 3):
        await choose([home.put, other.put, home.delete, other.delete])()
        if seed % 3:
            await home.set_versioning(choose(VERSIONING[1:]))
    await choose([home, other]).put()
    await settle(home.site, other.site)
    written = []

    async def overwrite():
        written.append(await other.put())

    assert await lifecycle(home, link, overwrite).run() == 1
    await settle(*choose([(home.site, other.site), (other.site, home.site)]))
    assert [home.current()] == [other.current()] == written
    assert await home.versions() == await other.versions()


async def test_the_event_of_an_expiration_names_the_backdated_marker(sites):
    home, _, link = await two_regions(sites, "Enabled", **EXPIRE)
    await home.put()
    await lifecycle(home, link).run()

    command, hlc = home.site._log.effective[-1]
    marker = (await home.versions())[0]
    event = event_of(LogEntry(1, hlc, commands.encode_command(command)))
    assert marker.hlc < hlc
    assert event.version_id == version_id_of(marker)


async def test_an_expiration_from_a_frozen_process_is_refused(sites):
    home, other, link = await two_regions(sites, "", **EXPIRE)
    name = await home.put()

    async def freeze():
        await set_rule(other)
        sites.clock.now_ms += 200_000

    assert await lifecycle(home, link, freeze).run() == 0
    assert home.current() == name


@pytest.mark.parametrize("versioning", VERSIONING)
@pytest.mark.parametrize("change", [set_rule, SiteBucket.tag, SiteBucket.put])
async def test_a_change_just_before_the_commit_cancels_an_expiration(sites, versioning, change):
    bucket = await standalone(sites, versioning, **EXPIRE)
    await bucket.put()

    assert await lifecycle(bucket, before_commit=lambda: change(bucket)).run() == 0
    assert bucket.current() is not None


async def test_new_tags_cancel_an_expiration_before_finalization(sites):
    bucket = await standalone(sites, "", 5, **EXPIRE)
    await bucket.put()

    assert await lifecycle(bucket, before_commit=bucket.tag).run() == 0


@pytest.mark.parametrize(("keep_count", "deleted"), [(0, 1), (2, 1), (2, 2), (2, 3)])
async def test_a_noncurrent_version_that_moves_up_is_kept(sites, keep_count, deleted):
    rule = c.NoncurrentVersionExpiration(noncurrent_days=1, newer_noncurrent_versions=keep_count)
    bucket = await standalone(sites, "Enabled", noncurrent_version_expiration=rule)
    names = [await bucket.put() for _ in range(keep_count + 2)]

    assert await lifecycle(bucket, before_commit=lambda: bucket.delete(names[deleted])).run() == 0
    assert len(await bucket.versions()) == keep_count + 1


async def test_an_expiration_does_not_replace_an_older_null_version(sites):
    bucket = await standalone(sites, "", **EXPIRE)
    await bucket.put()
    await bucket.set_versioning("Enabled")
    await bucket.put()
    await bucket.set_versioning("Suspended")

    await lifecycle(bucket).run()
    assert [each.is_delete_marker for each in await bucket.versions()] == [True, False, False]


async def test_removing_the_rule_cancels_the_abort_of_an_upload(sites):
    rule = c.AbortIncompleteMultipartUpload(days_after_initiation=1)
    bucket = await standalone(sites, "", abort_incomplete_multipart_upload=rule)
    upload = MultipartUpload(b"", 0, "owner", METADATA)
    await bucket.site.commit(commands.CreateMultipartUpload, bucket.info.bucket_id, "key", upload)

    assert await lifecycle(bucket, before_commit=lambda: set_rule(bucket)).run() == 0
    await set_rule(bucket, abort_incomplete_multipart_upload=rule)
    assert await lifecycle(bucket).run() == 1


@pytest.mark.parametrize("version", [5, 6])
async def test_a_marker_that_overtook_an_older_version_is_kept(sites, version):
    home, other, link = await two_regions(sites, "Enabled", version, **MARKERS)
    await other.put()
    await home.receive(other.message(await other.delete()))

    assert await lifecycle(home, link).run() == 0
    assert [each.is_delete_marker for each in await home.versions()] == [True, False]


async def test_a_marker_is_kept_until_all_regions_have_deleted_the_versions_behind_it(sites):
    home, other, link = await two_regions(sites, "Enabled", **MARKERS)
    name = await home.put()
    await home.delete()
    await settle(home.site, other.site)
    await home.delete(name)
    assert await lifecycle(home, link).run() == 0

    position = StreamPosition(*applied_position(home.site.index))
    await home.site.commit(commands.NoteStream, "geo/other", position)
    assert await lifecycle(home, link).run() == 1


async def test_rules_wait_until_an_interrupted_restore_has_finished(sites):
    source = await standalone(sites, "", **EXPIRE)
    await source.put()
    target = SiteBucket(await sites.add())

    async def fail():
        raise CommitUnknownError("the restore was interrupted")

    commits = Interrupted(target.site.gateway.commits, fail, commands.EndStream)
    target.site.gateway = replace(target.site.gateway, commits=commits)
    with pytest.raises(CommitUnknownError):
        await target.site.restore(source.site)

    with pytest.raises(IncompleteStateError, match="a restore has not finished"):
        await lifecycle(target).run()
    await target.site.restore(source.site)
    assert await lifecycle(target).run() == 1


async def test_a_leader_without_a_majority_waits(sites):
    class Isolated:
        async def read_barrier(self):
            raise MajorityLostError("no majority")

    bucket = await standalone(sites, "", **EXPIRE)
    await bucket.put()
    bucket.site.gateway = replace(bucket.site.gateway, cluster=Isolated())

    with pytest.raises(IncompleteStateError, match="index is up to date"):
        await lifecycle(bucket).run()


def gap(key):
    return Gap("bucket", key, "version", 1, 1, is_delete_marker=False)


@pytest.mark.parametrize("write", [SiteBucket.put, SiteBucket.delete])
@pytest.mark.parametrize(
    "inbound",
    [
        None,
        report(unrepaired_count=1),
        report(undecided_count=1, gaps=(gap("key"),)),
        report(undecided_count=2, gaps=(gap("another"),)),
    ],
    ids=["not compared", "unrepaired", "undecided", "unlisted"],
)
async def test_no_marker_is_added_or_removed_while_a_version_may_be_missing(sites, write, inbound):
    home, _, link = await two_regions(sites, "Enabled", **EXPIRE)
    await write(home)
    await set_comparison(home, inbound)
    assert await lifecycle(home, link).run() == 0

    await set_comparison(home, report(undecided_count=1, gaps=(gap("another"),)))
    assert await lifecycle(home, link).run() == 1


@pytest.mark.parametrize("writer", [0, 1])
@pytest.mark.parametrize("tagger", [0, 1])
async def test_a_version_does_not_expire_until_its_new_tag_is_replicated(sites, writer, tagger):
    *regions, link = await two_regions(sites, "Enabled", **EXPIRE)
    home, other = regions
    rule = replication.ReplicationRule(
        status="Enabled",
        filter=replication.ReplicationFilter(tag=c.Tag(key="keep", value="yes")),
        destination=replication.ReplicationDestination(bucket="arn:aws:s3:::copy"),
    )
    stored = replication.StoredReplication(
        role="", span=(replication.RuleSpan(rule=rule, since_hlc=0),)
    )
    await home.configure(replication.REPLICATION, c.encode_configuration(stored))
    name = await regions[writer].put()
    await settle(home.site, other.site)
    await regions[tagger].tag()
    await settle(home.site, other.site)

    async def run(local_hlc, remote_hlc):
        await home.site.commit(commands.NoteStream, stream_name(""), StreamPosition(1, local_hlc))
        return await LifecyclePass(
            home.site.gateway, Observer(), 1, lambda _: {"": remote_hlc}, [link], link
        ).run()

    now_hlc = applied_position(home.site.index)[1]
    assert await run(*[(name.hlc, now_hlc), (now_hlc, name.hlc)][tagger]) == 0
    assert await run(now_hlc, now_hlc) == 1


async def test_a_restored_region_adds_no_marker_while_it_may_still_rejoin(sites):
    home, _, _ = await two_regions(sites, "Enabled", **EXPIRE)
    await home.put()
    restored = SiteBucket(await sites.add())
    await restored.site.restore(home.site)
    assert await lifecycle(restored).run() == 0

    sites.clock.now_ms += 24 * 60 * 60 * 1000
    assert await lifecycle(restored).run() == 1


async def test_a_restored_server_that_had_no_other_regions_adds_markers_at_once(sites):
    source = await standalone(sites, "Enabled", **EXPIRE)
    await source.put()
    restored = SiteBucket(await sites.add())
    await restored.site.restore(source.site)
    assert await lifecycle(restored).run() == 1


@pytest.mark.parametrize("end", ["removal", "timeout"])
async def test_a_region_without_geo_settings_waits_for_its_former_peers(sites, end):
    home, _, _ = await two_regions(sites, "", **EXPIRE)
    await home.put()
    await set_comparison(home, report(finished_ms=sites.clock.now_ms))

    async def restart_alone(region_rank):
        context = home.site.gateway
        settings = replace(context.settings, other_regions=(), region_rank=region_rank)
        restarted = LifecyclePass(replace(context, settings=settings), Observer(), 1)
        if prepare := restarted.job(1.0).prepare:
            await prepare()
        return restarted

    with pytest.raises(IncompleteStateError, match="region other"):
        await (await restart_alone(None)).run()

    if end == "removal":
        await restart_alone(0)
    else:
        sites.clock.now_ms += 31 * 24 * 60 * 60 * 1000
    assert await (await restart_alone(None)).run() == 1
