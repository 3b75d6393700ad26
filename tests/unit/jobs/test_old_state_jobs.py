"""No job deletes or hides data because of a region's old state."""

import ast
import copy
from dataclasses import replace
from pathlib import Path

import msgspec
import pytest

from rucket import jobs
from rucket.jobs.lifecycle.lifecycle_job import LifecyclePass
from rucket.jobs.regions import comparison_pass
from rucket.jobs.regions.expiry import expire_history
from rucket.model.buckets import configurations as c
from rucket.model.jobs.holds import Holds
from rucket.model.records import StreamPosition
from rucket.observe.metrics.job_metrics import LifecycleMetrics
from rucket.ports.index import Table
from rucket.service.geo.comparison.notes import TOMBSTONE_MS_MIN, confirmed_by_all
from rucket.service.geo.comparison.reports import (
    ResolveRequest,
    request_comparison,
    request_resolution,
)
from rucket.service.geo.receiving.incoming import RECEIVED_PREFIX
from rucket.service.geo.recovery.key_histories import read_histories
from rucket.service.geo.recovery.old_state import OldStateGuard
from rucket.state import commands
from rucket.state.job_controls import pause_job
from rucket.state.rows import applied_position
from rucket.state.versions.object_versions import name_of
from tests.unit.jobs.regions.compared_regions import empty_regions
from tests.unit.state.applied_log import OWNER_ID, an_id

NEWEST_HLC = 2**62
RULES = {
    "noncurrent": {"noncurrent_version_expiration": c.NoncurrentVersionExpiration(1)},
    "current": {"expiration": c.LifecycleExpiration(days=1)},
    "transition": {
        "noncurrent_version_transition": (
            c.NoncurrentVersionTransition(noncurrent_days=1, storage_class="GLACIER_IR"),
        )
    },
}


class Peer:
    """A region as its peers see it. Its stream always claims to have delivered everything."""

    def __init__(self, region, version=None):
        self.name, self._region, self._version = region.name, region, version
        self.compare, self.send_changes = region.compare, region.send_changes
        self.told_hlc = NEWEST_HLC

    def handshake(self, name):
        found = self._region.handshake(name)
        version = self._version or found.cluster_version
        return msgspec.structs.replace(found, told={name: self.told_hlc}, cluster_version=version)

    def read_keys(self, request):
        return read_histories(self._region.index, self.name, request)


async def peers_of(deployment, region, version=None):
    others = [each for each in deployment.regions.values() if each is not region]
    for each in others:
        position = StreamPosition(1, NEWEST_HLC)
        await region.commit(commands.NoteStream, RECEIVED_PREFIX + each.name, position)
    return [Peer(each, version) for each in others]


async def guard_of(deployment, region):
    guard = OldStateGuard(region.context, await peers_of(deployment, region))
    deployment.clock.now_ms += 1
    await guard.check()
    return guard


async def run_lifecycle(deployment, region, rule, version=None):
    document = c.LifecycleRule(
        status="Enabled", filter=c.LifecycleFilter(object_size_greater_than=-1), **RULES[rule]
    )
    encoded = c.encode_configuration(c.LifecycleConfiguration(rule=(document,)))
    location = region.bucket.bucket_id, "bucket"
    await region.commit(commands.PutBucketConfiguration, *location, c.LIFECYCLE, encoded)
    peers = await peers_of(deployment, region, version)
    job = LifecyclePass(region.context, LifecycleMetrics(), regions=peers)
    return await job.run(), [(each.reason, each.scope) for each in job.holds()]


async def recover_long_ago(deployment, old, mistake="overwrite"):
    """Makes and undoes a mistake in "key", and returns `old` to the state in between.

    The key "other" has an ordinary noncurrent version.
    """
    home = deployment.regions["eu"]
    await deployment.run(2)
    await home.commit(commands.CreateBucket, "bucket", OWNER_ID, "", "eu", "Enabled")
    for key in ("key", "other", "other"):
        await home.put(key)
    await (home.put("key") if mistake == "overwrite" else home.delete("key"))
    assert (await home.verify()).result == "equal"
    snapshot = copy.deepcopy(old.index)
    await home.delete("key", name_of(home.newest("key")))
    assert (await home.verify()).result == "equal"
    deployment.clock.now_ms += 3 * TOMBSTONE_MS_MIN
    await deployment.run()
    for region in deployment.regions.values():
        assert await expire_history(region.context, OldStateGuard(region.context), 0)
    deployment.clock.now_ms += 1000
    await old.start_empty(snapshot)


@pytest.mark.thorough
@pytest.mark.parametrize("names", [("eu", "us"), ("eu", "us", "ap")])
@pytest.mark.parametrize("old_name", ["eu", "us"])
@pytest.mark.parametrize("is_compared", [False, True])
@pytest.mark.parametrize("rule", RULES)
async def test_a_key_with_an_undecided_version_stays_untouched(names, old_name, is_compared, rule):
    async with empty_regions(names) as (deployment, home, *_):
        await recover_long_ago(deployment, deployment.regions[old_name])
        if is_compared:
            assert (await home.verify()).result == "undecided"

        count, holds = await run_lifecycle(deployment, home, rule)

        # The healthy home region has no noncurrent version of the key.
        is_due = old_name == "eu" or rule == "current"
        assert holds == [("regions-uncompared", "bucket/key")] * is_due
        assert count == 1, "the other key is not held"


@pytest.mark.parametrize("version", [6, None])
async def test_a_recovered_object_survives_the_return_of_its_delete_marker(version):
    async with empty_regions() as (deployment, home, _):
        await recover_long_ago(deployment, home, "delete")
        assert await run_lifecycle(deployment, home, "noncurrent", version) == (
            1,
            [("regions-uncompared", "bucket/key")],
        )

        await home.verify()
        await request_resolution(home.context, ResolveRequest("delete", "bucket"))
        await deployment.run()

        assert await run_lifecycle(deployment, home, "noncurrent", version) == (0, [])
        assert not home.newest("key").is_delete_marker


async def test_a_peer_that_cannot_judge_a_version_holds_its_key():
    async with empty_regions() as (deployment, home, other):
        await recover_long_ago(deployment, home)
        await other.context.commits.commit(pause_job(an_id(1), "region-comparison", is_paused=True))

        assert await run_lifecycle(deployment, home, "noncurrent") == (
            1,
            [("regions-uncompared", "bucket/key")],
        )


async def test_a_version_that_is_current_in_another_region_does_not_expire():
    async with empty_regions() as (deployment, home, _):
        await home.commit(commands.CreateBucket, "bucket", OWNER_ID, "", "eu", "Enabled")
        await home.put("key")
        await home.verify()
        await home.put("key")
        deployment.clock.now_ms += 3 * TOMBSTONE_MS_MIN
        held = [("region-behind", "bucket/key")]
        assert await run_lifecycle(deployment, home, "noncurrent") == (0, held)

        await home.verify()
        assert await run_lifecycle(deployment, home, "noncurrent") == (1, [])


async def test_a_region_is_trusted_after_a_restart_but_not_after_a_long_absence():
    async with empty_regions() as (deployment, region, _):
        await region.verify()
        assert (await guard_of(deployment, region)).hold() is None

        deployment.clock.now_ms += TOMBSTONE_MS_MIN
        guard = await guard_of(deployment, region)
        assert guard.hold().reason == "regions-uncompared"

        await deployment.run()
        assert await guard.check()
        assert guard.hold() is None


async def test_a_region_that_lacks_delivered_changes_is_not_trusted():
    async with empty_regions() as (deployment, region, other):
        await region.verify()
        guard = OldStateGuard(region.context, [Peer(other)])
        assert guard.hold() is not None, "the guard has not contacted the peer"

        assert not await guard.check()
        assert guard.hold().reason == "region-behind"

        await peers_of(deployment, region)
        assert await guard.check()


async def test_a_pass_from_before_a_rollback_confirms_nothing():
    async with empty_regions() as (deployment, region, other):
        await region.verify()
        snapshot = copy.deepcopy(region.index)
        deployment.clock.now_ms += TOMBSTONE_MS_MIN
        await deployment.run()
        deployment.clock.now_ms += 1000
        await region.start_empty(snapshot)

        # Only the restored region runs, so the peer does not notice the rollback.
        while not (await region.jobs[other.name].step()).pause_s:
            pass
        assert confirmed_by_all(region.index, [other.name]) == 0

        await deployment.run()
        assert confirmed_by_all(region.index, [other.name])


async def test_a_region_is_trusted_only_after_the_backlog_of_its_peer():
    async with empty_regions() as (deployment, region, other):
        await region.verify()
        peer, stream = Peer(other), RECEIVED_PREFIX + other.name
        position = StreamPosition(*other.index.read(applied_position))
        await region.commit(commands.NoteStream, stream, position)
        peer.told_hlc, guard = position.hlc, OldStateGuard(region.context, [peer])
        assert not await guard.check()
        assert guard.hold().reason == "region-behind"

        await peers_of(deployment, region)
        assert await guard.check()


async def test_a_region_is_not_trusted_before_a_comparison_that_it_has_missed():
    """The peer may have changes of a third region, which no stream will deliver."""
    async with empty_regions(("eu", "us", "ap")) as (deployment, region, other, _):
        await region.verify()
        assert (await guard_of(deployment, region)).hold() is None

        await request_comparison(other.context)
        guard = await guard_of(deployment, region)
        assert guard.hold().reason == "regions-uncompared"

        await deployment.run()
        assert await guard.check()


async def test_a_rule_that_no_stream_has_removed_yet_is_not_applied():
    async with empty_regions() as (deployment, home, other):
        await home.commit(commands.CreateBucket, "bucket", OWNER_ID, "", "eu")
        await home.put("key")
        assert await run_lifecycle(deployment, home, "current") == (0, [])
        await home.verify()
        location = other.bucket.bucket_id, "bucket"
        await other.commit(commands.PutBucketConfiguration, *location, c.LIFECYCLE, None)
        deployment.clock.now_ms += 3 * TOMBSTONE_MS_MIN

        peers = await peers_of(deployment, home)
        job = LifecyclePass(home.context, LifecycleMetrics(), regions=peers)
        assert await job.run() == 0
        assert [(each.reason, each.scope) for each in job.holds()] == [("region-behind", "bucket")]


async def purge(region, guard):
    holds = Holds()
    count = await expire_history(region.context, guard, 0, holds)
    return count, [(each.reason, each.scope) for each in holds]


@pytest.mark.parametrize("listed_count", [1, 100])
async def test_tombstones_wait_for_the_check_and_for_undecided_keys(monkeypatch, listed_count):
    monkeypatch.setattr(comparison_pass, "GAPS_LISTED_MAX", listed_count)
    async with empty_regions() as (deployment, home, _):
        await recover_long_ago(deployment, home)
        await home.put("key")
        for key in ("key", "other"):
            await home.delete(key, name_of(home.newest(key)))
        await home.verify()
        deployment.clock.now_ms += 3 * TOMBSTONE_MS_MIN
        guard = OldStateGuard(home.context, await peers_of(deployment, home))
        await deployment.run()
        assert await purge(home, guard) == (0, [("regions-uncompared", "everything")])

        assert await guard.check()
        assert await purge(home, guard) == (1, [("regions-uncompared", "bucket/key")])


async def test_a_region_without_geo_settings_purges_nothing():
    async with empty_regions() as (deployment, home, _):
        await home.commit(commands.CreateBucket, "bucket", OWNER_ID)
        await home.put("key")
        await home.delete("key")
        await home.verify()
        deployment.clock.now_ms += 100 * TOMBSTONE_MS_MIN
        settings = replace(home.context.settings, other_regions=(), region_rank=None)
        home.context = replace(home.context, settings=settings)

        held = [("regions-unconfigured", "everything")]
        assert await purge(home, OldStateGuard(home.context)) == (0, held)
        assert home.index.scan(Table.TOMBSTONES, b"", None, 1)


GUARDED_MODULES = {
    "bucket_replication/local_target.py",
    "bucket_replication/sender.py",
    "regions/expiry.py",
    "lifecycle/lifecycle_actions.py",
    "regions/comparison_pass.py",  # It follows an operator's decision, or a peer's own deletion.
}
DELETIONS = {
    *("DeleteObject", "DeleteBucket", "MergeRemoval", "ForgetHistory", "AbortMultipartUpload"),
    *("delete_object", "delete_version", "delete_if_empty", "put_delete_marker"),
}


def test_only_guarded_jobs_delete_or_hide_replicated_data():
    """A further job must ask `OldStateGuard` before it joins the list."""
    root = Path(jobs.__file__).parent
    found = {
        path.relative_to(root).as_posix()
        for path in root.rglob("*.py")
        for node in ast.walk(ast.parse(path.read_text()))
        if isinstance(node, ast.Call) and ast.unparse(node.func).rpartition(".")[2] in DELETIONS
    }
    assert found == GUARDED_MODULES
