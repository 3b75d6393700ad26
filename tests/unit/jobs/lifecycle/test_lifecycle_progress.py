"""A lifecycle pass reads only the rules' prefixes, and continues where it was interrupted."""

from dataclasses import replace

import pytest

from rucket.jobs.lifecycle import lifecycle_job
from rucket.jobs.lifecycle.lifecycle_job import LifecyclePass
from rucket.model.buckets import configurations as c
from rucket.model.errors import CorruptionError
from rucket.model.jobs.holds import HeldError, HoldReason
from rucket.model.records import Content
from rucket.observe.metrics.job_metrics import LifecycleMetrics
from rucket.state import commands
from rucket.state.notes import RAW, Note
from rucket.state.rows import find_object
from tests.unit.service.site_buckets import METADATA, SiteBucket

EXPIRE = {"expiration": c.LifecycleExpiration(days=1)}
LATER = {"expiration": c.LifecycleExpiration(days=10**9)}
ABORT = {
    "abort_incomplete_multipart_upload": c.AbortIncompleteMultipartUpload(days_after_initiation=1)
}
KEYS = ["a/1", "a/2", "a/b/1", "a0", "b/1", "b/2", "c/1", "c/2", "c/3", "d"]


class KilledError(Exception):
    pass


class Store:
    """A bucket whose listings have two entries per page, take three seconds, and can fail."""

    def __init__(self, sites, monkeypatch):
        self.sites, self.listed, self.failing_key, self.error = sites, [], None, None
        list_versions = lifecycle_job.list_versions

        async def list_page(context, query):
            page = await list_versions(context, replace(query, limit=2))
            keys = [each.key for each in page.entries]
            if self.failing_key in keys:
                raise self.error
            sites.clock.now_ms += 3000
            self.listed += keys
            return page

        monkeypatch.setattr(lifecycle_job, "list_versions", list_page)

    async def fill(self, versioning="", keys=KEYS):
        self.site = await self.sites.add()
        self.bucket = await SiteBucket(self.site).create(versioning)
        for key in keys:
            row = self.bucket.info.bucket_id, key, METADATA, Content(b"x")
            await self.site.commit(
                commands.PutObject, *row, bucket_name="bucket", versioning=versioning
            )

    async def set_rules(self, *rules):
        built = [
            c.LifecycleRule(status="Enabled", filter=c.LifecycleFilter(prefix=prefix), **actions)
            for prefix, actions in rules
        ]
        document = c.encode_configuration(c.LifecycleConfiguration(rule=tuple(built)))
        await self.bucket.configure(c.LIFECYCLE, document)

    def start(self):
        return LifecyclePass(self.site.gateway, LifecycleMetrics(), 1).job(3600)

    async def step(self, job, failing_key=None, error=None):
        """Returns the keys that a step has read, in order."""
        self.listed, self.failing_key, self.error = [], failing_key, error
        try:
            self.result = await job.step()
        except KilledError:
            self.result = None
        return list(dict.fromkeys(self.listed))

    def remaining(self):
        bucket_id = self.bucket.info.bucket_id
        return [key for key in KEYS if find_object(self.site.index, bucket_id, key)]

    def notes(self):
        return Note("lifecycle", b"", RAW, None).names(self.site.index, 10)


@pytest.fixture
def store(sites, monkeypatch):
    return Store(sites, monkeypatch)


async def test_a_pass_reads_only_the_prefixes_of_rules_for_versions(store):
    await store.fill()
    await store.set_rules(("", ABORT), ("c/", EXPIRE), ("a/b/", EXPIRE), ("a/", LATER))

    assert await store.step(store.start()) == ["a/1", "a/2", "a/b/1", "c/1", "c/2", "c/3"]
    assert store.remaining() == ["a/1", "a/2", "a0", "b/1", "b/2", "d"]


async def test_a_rule_for_uploads_reads_no_versions(store):
    await store.fill()
    await store.set_rules(("", ABORT))

    assert await store.step(store.start()) == []


@pytest.mark.parametrize("prefixes", [[""], ["a", "b", "c", "d"]])
async def test_another_process_continues_an_interrupted_pass(store, prefixes):
    await store.fill()
    await store.set_rules(*((prefix, LATER) for prefix in prefixes))
    await store.step(store.start(), "c/3", KilledError())

    job = store.start()

    assert await store.step(job) == ["c/2", "c/3", "d"]
    assert 3000 < store.result.pause_s < 3600
    assert store.notes() == []
    assert await store.step(job) == KEYS


async def test_a_former_leader_does_not_continue_a_pass_that_has_ended(store):
    await store.fill()
    await store.set_rules(("", LATER))
    former = store.start()
    await store.step(former, "c/3", KilledError())
    await store.step(store.start())

    assert await store.step(former) == KEYS


async def test_a_pass_that_resumes_within_a_key_keeps_the_newest_versions(store):
    await store.fill(versioning="Enabled", keys=["a"] * 3 + ["b"] * 7 + ["c"])
    keep = c.NoncurrentVersionExpiration(noncurrent_days=1, newer_noncurrent_versions=2)
    await store.set_rules(("", {"noncurrent_version_expiration": keep}))
    await store.step(store.start(), "c", KilledError())

    assert await store.step(store.start()) == ["b", "c"]
    assert len(await store.bucket.versions()) == 3 + 3 + 1


async def test_a_held_pass_continues_and_stores_its_progress(store):
    await store.fill()
    await store.set_rules(("", LATER))
    job = store.start()
    await store.step(job, "c/3", HeldError(HoldReason.NO_QUORUM, "the leader is unknown"))

    assert store.notes()
    assert await store.step(job) == ["c/2", "c/3", "d"]


@pytest.mark.parametrize("cause", ["new rules", "manual start"])
async def test_new_rules_and_a_manual_start_cover_all_keys(store, cause):
    await store.fill()
    await store.set_rules(("", LATER))
    await store.step(store.start(), "c/3", KilledError())
    job = store.start()

    if cause == "new rules":
        await store.set_rules(("", LATER), ("a/", EXPIRE))
    else:
        job.run_now()

    assert await store.step(job) == KEYS


async def test_a_failed_scan_continues_first_and_never_starves_the_earlier_keys(store):
    await store.fill()
    await store.set_rules(("", LATER))
    damage = CorruptionError("a row", "checksum mismatch")
    await store.step(store.start(), "c/3", damage)

    job = store.start()
    assert (await store.step(job, "c/3", damage))[:7] == KEYS[:7]
    assert [each.reason for each in job.holds()] == ["failing"]

    assert await store.step(job) == KEYS[7:] + KEYS[:7]
    assert (job.holds(), store.notes()) == ([], [])


async def test_expirations_share_log_syncs_in_large_batches(store, monkeypatch):
    monkeypatch.undo()
    await store.fill(keys=map(str, range(150)))
    site = store.site
    await store.set_rules(("", EXPIRE))
    started = []

    class Commits:
        async def commit(self, command):
            started.append(command)
            await site.gateway.tasks.sleep(0)
            counts.append(len(started))
            return await site.gateway.commits.commit(command)

    counts, context = [], replace(site.gateway, commits=Commits())

    assert await LifecyclePass(context, LifecycleMetrics(), 1).run() == 150
    assert counts[0] == 150


async def test_a_new_leader_does_not_wait_for_the_next_interval(store):
    await store.fill()

    assert store.start().leader_poll_s <= 5
