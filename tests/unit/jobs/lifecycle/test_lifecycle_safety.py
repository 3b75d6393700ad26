"""Lifecycle rules never act on incomplete or stale state."""

import random
from dataclasses import replace

import pytest

from rucket.jobs.lifecycle import lifecycle_actions, lifecycle_job
from rucket.jobs.lifecycle.lifecycle_job import LifecyclePass
from rucket.model.buckets import configurations as c
from rucket.model.buckets import replication
from rucket.model.errors import (
    CommitUnknownError,
    CorruptionError,
    MajorityLostError,
    RegionUnreachableError,
    StorageFullError,
)
from rucket.model.identifiers.version_ids import version_id_of
from rucket.model.messages.comparison_messages import CompareReply, PassReport, Verdicts
from rucket.model.messages.key_messages import KeyReply, KeyRequest
from rucket.model.messages.region_messages import (
    PROTOCOL_VERSION,
    Batch,
    RegionHandshake,
    decode_message,
    encode_message,
)
from rucket.model.records import Content, MultipartUpload, StreamPosition
from rucket.ports.cluster import ClusterView
from rucket.ports.log import LogEntry
from rucket.service.bucket_replication.notes import stream_name
from rucket.service.geo.comparison.notes import LOSS, PAIRS, PairState, commit_notes
from rucket.service.geo.comparison.verdicts import assess_offer
from rucket.service.geo.receiving.incoming import IncomingChanges
from rucket.service.geo.recovery import catch_up, key_histories
from rucket.service.geo.recovery.old_state import IncompleteStateError
from rucket.service.s3.lifecycle_rules import DAY_MS
from rucket.state import commands
from rucket.state.cluster_version import NEWEST_CLUSTER_VERSION
from rucket.state.delivery.events import event_of
from rucket.state.rows import applied_position, find_bucket, find_object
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


_ACTIONS = commands.DeleteObject, commands.AbortMultipartUpload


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
        self.is_stalled = False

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
        identity = PROTOCOL_VERSION, self.name, self.name, clock.now_ms
        return RegionHandshake(*identity, told=told, cluster_version=NEWEST_CLUSTER_VERSION)

    async def read_keys(self, request):
        request = decode_message(encode_message(request), KeyRequest)
        reply = key_histories.read_histories(self.other.index, self.name, request)
        return decode_message(encode_message(reply), KeyReply)

    async def compare(self, request):
        gateway = self.other.gateway
        now_ms = gateway.clock.wall_ms()
        verdicts = assess_offer(self.other.index, request.query, now_ms, gateway.settings)
        return CompareReply(self.name, b"", Verdicts(verdicts))

    async def send_changes(self, batch):
        response = await IncomingChanges(self.other.gateway).apply(batch)
        if self.fault != "backlog" and not self.is_stalled:
            await self.flush()
        return response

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
    await commit_notes(home.site.gateway, PAIRS["other"].update(PairState(inbound=inbound)))


async def standalone(sites, versioning, **actions):
    bucket = await SiteBucket(await sites.add()).create(versioning)
    await set_rule(bucket, **actions)
    return bucket


async def two_regions(sites, versioning, **actions):
    home = await SiteBucket(await sites.add("us-east-1")).create(versioning)
    other = SiteBucket(await sites.add("other"))
    await set_rule(home, **actions)
    await settle(home.site, other.site)
    await set_comparison(home, report())
    link = Link(home, other)
    await link.flush()
    return home, other, link


def lifecycle(bucket, link=None, before_commit=None, observer=None):
    context = bucket.site.gateway
    context = replace(context, commits=Interrupted(context.commits, before_commit, _ACTIONS))
    observer = Observer() if observer is None else observer
    return LifecyclePass(context, observer, 1, regions=[link] if link else [], region_tasks=link)


async def test_a_rule_that_another_region_removed_is_not_applied(sites):
    home, other, link = await two_regions(sites, "", **EXPIRE)
    name = await home.put()
    await set_rule(other)

    assert await lifecycle(home, link).run() == 0
    assert home.current() == name


@pytest.mark.parametrize(
    ("fault", "reason"),
    [
        ("unreachable", "region other is unavailable"),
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


@pytest.mark.parametrize("versioning", VERSIONING)
async def test_an_expiration_reaches_the_other_region(sites, versioning):
    home, other, link = await two_regions(sites, versioning, **EXPIRE)
    await other.put()
    await link.flush()

    assert await lifecycle(home, link).run() == 1
    await settle(home.site, other.site)
    assert home.current() is other.current() is None
    assert await home.versions() == await other.versions()


@pytest.mark.thorough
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

    ((command, hlc),) = (each for each in home.site._log.effective if isinstance(each[0], _ACTIONS))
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


async def test_a_marker_that_overtook_an_older_version_is_kept(sites):
    home, other, link = await two_regions(sites, "Enabled", **MARKERS)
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


async def restart_alone(bucket, region_rank):
    context = bucket.site.gateway
    settings = replace(context.settings, other_regions=(), region_rank=region_rank)
    restarted = LifecyclePass(replace(context, settings=settings), Observer(), 1)
    await restarted.job(1.0).prepare()
    return restarted


@pytest.mark.parametrize("versioning", VERSIONING)
async def test_a_restored_region_expires_nothing_until_it_leaves_its_peers(sites, versioning):
    home, _, _ = await two_regions(sites, versioning, **EXPIRE)
    await home.put()
    restored = SiteBucket(await sites.add())
    await restored.site.restore(home.site)
    sites.clock.now_ms += 1000 * DAY_MS
    with pytest.raises(IncompleteStateError, match="restored from the backup of a region"):
        await (await restart_alone(restored, None)).run()

    await restart_alone(restored, 0)
    assert await (await restart_alone(restored, None)).run() == 1


async def test_a_restored_server_that_had_no_other_regions_adds_markers_at_once(sites):
    source = await standalone(sites, "Enabled", **EXPIRE)
    await source.put()
    restored = SiteBucket(await sites.add())
    await restored.site.restore(source.site)
    assert await lifecycle(restored).run() == 1


async def test_a_region_without_geo_settings_waits_until_it_leaves_its_peers(sites):
    home, _, _ = await two_regions(sites, "", **EXPIRE)
    await home.put()
    await set_comparison(home, report(finished_ms=sites.clock.now_ms))
    sites.clock.now_ms += 1000 * DAY_MS
    with pytest.raises(IncompleteStateError, match="region other"):
        await (await restart_alone(home, None)).run()

    await restart_alone(home, 0)
    assert await (await restart_alone(home, None)).run() == 1


async def put_keys(bucket, *keys, name="bucket"):
    info = find_bucket(bucket.site.index, name)
    for key in keys:
        row = info.bucket_id, key, METADATA, Content(b"x")
        await bucket.site.commit(
            commands.PutObject, *row, bucket_name=name, versioning=info.versioning
        )


def visible(bucket, *keys, name="bucket"):
    bucket_id = find_bucket(bucket.site.index, name).bucket_id
    return [key for key in keys if find_object(bucket.site.index, bucket_id, key)]


async def stalled_regions(sites, versioning, **actions):
    """Returns regions that both have ``key`` and ``log``, before the stream to the home stalls."""
    home, other, link = await two_regions(sites, versioning, **actions)
    await put_keys(home, "key", "log")
    await settle(home.site, other.site)
    await link.flush()
    link.is_stalled = True
    return home, other, link


async def run_pass(bucket, link=None):
    job = lifecycle(bucket, link)
    await job.run()
    return [(each.reason, each.scope) for each in job.holds()]


@pytest.mark.thorough
@pytest.mark.parametrize("versioning", VERSIONING)
@pytest.mark.parametrize("change", [SiteBucket.put, SiteBucket.tag, SiteBucket.delete])
@pytest.mark.parametrize("fault", ["", "full sync", "lost data"])
async def test_a_change_that_has_not_arrived_holds_only_its_key(sites, versioning, change, fault):
    home, other, link = await stalled_regions(sites, versioning, **EXPIRE)
    await put_keys(other, "unrelated")
    await change(other)
    link.fault = fault

    assert await run_pass(home, link) == [("region-behind", "bucket/key")]
    assert visible(home, "key", "log") == ["key"]
    await settle(home.site, other.site)
    assert visible(other, "unrelated", "log") == ["unrelated"]


async def test_settings_that_have_not_arrived_hold_their_bucket(sites):
    home, other, link = await stalled_regions(sites, "", **EXPIRE)
    await set_rule(other)

    assert await run_pass(home, link) == [("region-behind", "bucket")]
    assert visible(home, "key", "log") == ["key", "log"]


async def test_unrelated_settings_that_have_not_arrived_hold_nothing(sites):
    home, other, link = await stalled_regions(sites, "", **EXPIRE)
    await other.configure(c.POLICY, None)

    assert await run_pass(home, link) == []
    assert visible(home, "key", "log") == []


@pytest.mark.parametrize("versioning", VERSIONING)
async def test_a_write_after_the_query_wins_against_the_expiration(sites, versioning):
    home, other, link = await stalled_regions(sites, versioning, **EXPIRE)
    written = []

    async def overwrite():
        written.append(await other.put())

    commits = Interrupted(home.site.gateway.commits, overwrite, commands.DeleteObject)
    home.site.gateway = replace(home.site.gateway, commits=commits)
    assert await lifecycle(home, link).run() == 2
    await settle(home.site, other.site)
    assert [home.current()] == [other.current()] == written


@pytest.mark.parametrize("changed", range(7))
async def test_a_change_is_found_on_any_page_of_a_long_history(sites, monkeypatch, changed):
    monkeypatch.setattr(key_histories, "ROWS_PER_PAGE", 3)
    home, other, link = await stalled_regions(sites, "Enabled", **EXPIRE)
    names = [await home.put() for _ in range(12)]
    for name in names[::2]:
        await home.delete(name)
    await settle(home.site, other.site)
    if changed < 6:
        await other.delete(names[2 * changed + 1])

    await run_pass(home, link)
    assert visible(home, "key", "log") == (["key"] if changed < 6 else [])


@pytest.mark.parametrize("cause", ["unrepaired", "unlisted", "not compared", "lost region"])
async def test_a_version_that_no_stream_will_deliver_holds_only_its_key(sites, cause):
    home, other, link = await stalled_regions(sites, "Enabled", **EXPIRE)
    await other.put()
    link.other.send = lambda _: settle()  # The stream skips the version.
    link.is_stalled = False
    findings = {"unrepaired_count": 1} if cause == "unrepaired" else {"undecided_count": 200}
    await set_comparison(home, None if cause == "not compared" else report(**findings))
    if cause == "lost region":
        state = PairState(peer_incarnation=b"1", inbound=report())
        await commit_notes(home.site.gateway, PAIRS["other"].update(state), LOSS.update(2))

    assert [scope for _, scope in await run_pass(home, link)] == ["bucket/key"]
    assert visible(home, "key", "log") == ["key"]


async def test_a_last_marker_waits_only_for_the_deletions_of_its_own_key(sites):
    home, other, link = await stalled_regions(sites, "Enabled", **MARKERS)
    name = home.current()
    await home.delete()
    await settle(home.site, other.site)
    await home.delete(name)
    assert await run_pass(home, link) == [("region-behind", "bucket/key")]

    await home.site.send(other.site)  # The stream's watermark stays behind.
    assert await run_pass(home, link) == []
    assert await home.versions() == [find_object(home.site.index, home.info.bucket_id, "log")]


async def test_the_databases_hold_is_reported_with_its_duration(sites):
    class Unconfirmed:
        reason = "node n2 is down"

        async def read_barrier(self):
            pass

        async def view(self):
            return ClusterView("n1", "n1", 1, True, (), deletions_held_by=self.reason)  # noqa: FBT003

    bucket, cluster, observer = await standalone(sites, "", **EXPIRE), Unconfirmed(), Observer()
    await bucket.put()
    bucket.site.gateway = replace(bucket.site.gateway, cluster=cluster)
    job = lifecycle(bucket, observer=observer).job(3600)

    await job.step()
    sites.clock.now_ms += 100_000
    await job.step()
    assert [(each.reason, each.scope) for each in job.holds()] == [
        ("database-unconfirmed", "everything")
    ]
    assert observer.waiting_s >= 100
    assert bucket.current() is not None

    cluster.reason = ""
    await job.step()
    assert (bucket.current(), job.holds(), observer.waiting_s) == (None, [], 0)


async def with_later_bucket(sites, **actions):
    """Returns a bucket that the pass visits before a bucket with an expired object."""
    bucket = await standalone(sites, "", **actions)
    await bucket.site.commit(commands.CreateBucket, "later", "owner", "", "us-east-1", "")
    rule = c.LifecycleRule(status="Enabled", filter=c.LifecycleFilter(), **EXPIRE)
    document = c.encode_configuration(c.LifecycleConfiguration(rule=(rule,)))
    later_id = find_bucket(bucket.site.index, "later").bucket_id
    await bucket.site.commit(
        commands.PutBucketConfiguration, later_id, "later", c.LIFECYCLE, document
    )
    await put_keys(bucket, "log", name="later")
    return bucket


async def test_a_full_storage_class_stops_no_expiration_and_stays_visible(sites, monkeypatch):
    transition = c.Transition(days=0, storage_class="GLACIER_IR")
    bucket = await with_later_bucket(sites, transition=(transition,))
    monkeypatch.setattr(
        "rucket.service.s3.lifecycle_rules.BucketRules.allows_transition", lambda *_: True
    )
    await put_keys(bucket, *(f"{number:02}" for number in range(40)))
    attempts = []

    async def fail(*arguments):
        attempts.append(arguments)
        raise StorageFullError("the cold device is full")

    monkeypatch.setattr(lifecycle_actions, "move_to_class", fail)
    assert await run_pass(bucket) == [("failing", "bucket/00 and 39 more")]
    assert visible(bucket, "log", name="later") == []
    assert len(attempts) <= lifecycle_actions.ACTIONS_IN_FLIGHT_MAX


async def test_a_bucket_that_cannot_be_listed_does_not_stop_the_pass(sites, monkeypatch):
    bucket = await with_later_bucket(sites, **EXPIRE)
    list_versions = lifecycle_job.list_versions

    async def list_or_fail(context, query):
        if query.bucket_id == bucket.info.bucket_id:
            raise CorruptionError("a row", "checksum mismatch")
        return await list_versions(context, query)

    monkeypatch.setattr(lifecycle_job, "list_versions", list_or_fail)
    assert await run_pass(bucket) == [("failing", "bucket")]
    assert visible(bucket, "log", name="later") == []


@pytest.mark.parametrize(
    ("change", "count"), [(SiteBucket.put, 2), (SiteBucket.delete, 2), (None, 3)]
)
async def test_a_missing_new_version_does_not_keep_the_noncurrent_versions(sites, change, count):
    rule = c.NoncurrentVersionExpiration(noncurrent_days=1, newer_noncurrent_versions=1)
    home, other, link = await stalled_regions(sites, "Enabled", noncurrent_version_expiration=rule)
    names = [await home.put() for _ in range(2)]
    await settle(home.site, other.site)
    await other.put()
    await (change(other) if change else other.delete(names[0]))

    await run_pass(home, link)
    assert len(await home.versions()) == count + 1
