"""The old state of a region hides no version at a replication target."""

from dataclasses import replace

import msgspec
import pytest

from rucket.jobs.bucket_replication import held_keys, large_objects
from rucket.jobs.bucket_replication.follower import Follower
from rucket.jobs.bucket_replication.held_keys import HeldKeys
from rucket.jobs.bucket_replication.large_objects import LargeObjects
from rucket.jobs.bucket_replication.sender import Sender
from rucket.model.buckets.replication import DestinationBucket
from rucket.model.jobs.holds import Hold, HoldReason
from rucket.model.records import Content
from rucket.service.bucket_replication.administration import retry_replication
from rucket.service.commits import new_commit_id
from rucket.service.geo.recovery.old_state import undecided_hold
from rucket.state import commands
from rucket.state.cluster_version import NEWEST_CLUSTER_VERSION
from rucket.state.rows import applied_position
from tests.unit.jobs.bucket_replication.replicated_world import (
    HERE,
    THERE,
    ReplicatedWorld,
    UnreliableTarget,
)
from tests.unit.state.applied_log import metadata

UNCHECKED = Hold(HoldReason.REGION_UNAVAILABLE, "region other is unavailable")


class Restarted:
    """The jobs of a region that has just started, and the verdicts of its guard."""

    def __init__(self, world):
        self.world, self.region_hold, self.undecided = world, UNCHECKED, set()
        self._started_hlc = world.index.read(applied_position)[1] + 1
        settings = replace(world.gateway.settings, other_regions=("other",))
        context = replace(world.gateway, settings=settings)
        self.held = HeldKeys(context, self)
        sender = Sender(context, "", UnreliableTarget(world), world, 4, self.held)
        self._jobs = Follower(sender, world, world.tasks), LargeObjects(sender)

    def hold(self):
        return self.region_hold

    def predates_start(self, hlc):
        return hlc < self._started_hlc

    def undecided_holds(self):
        return lambda *name: undecided_hold("other", *name) if name[1] in self.undecided else None

    async def run(self):
        """Returns the keys that have arrived at the target during this run."""
        self.world.arrived.clear()
        while any([await job.step() for job in self._jobs]):
            pass
        return sorted(key for key, _ in self.world.arrived)

    @property
    def scopes(self):
        return {each.scope for each in self.held.holds.values()}


async def commit(world, kind, *fields, **named):
    return await world.gateway.commits.commit(kind(new_commit_id(world.gateway), *fields, **named))


async def put(world, *keys):
    for key in keys:
        row = world.named(HERE).bucket_id, key, metadata(), Content(b"x")
        await commit(world, commands.PutObject, *row, bucket_name=HERE, versioning="Enabled")


@pytest.fixture
def run(monkeypatch):
    monkeypatch.setattr(held_keys, "PATIENCE_S", 0.0)

    def run_story(story):
        world = ReplicatedWorld()

        async def main():
            await commit(world, commands.RaiseClusterVersion, NEWEST_CLUSTER_VERSION)
            await world.begin()
            await world.replicate(HERE, DestinationBucket("", THERE))
            await world.catch_up(world.follower())
            await story(world)

        world.run(main())

    return run_story


def test_a_backlog_waits_for_the_peers_while_new_writes_continue(run):
    async def story(world):
        await put(world, "old")
        region = Restarted(world)
        await put(world, "new")
        assert (await region.run(), region.scopes) == (["new"], {"everything"})
        assert world.status(HERE, "old") == "PENDING"

        region.region_hold = None
        assert (await region.run(), region.scopes) == (["old"], set())
        assert world.status(HERE, "old") == "COMPLETED"

    run(story)


@pytest.mark.parametrize("cause", ["recent start", "many keys"])
def test_the_stream_waits_if_it_may_not_defer_a_key(run, monkeypatch, cause):
    monkeypatch.setattr(held_keys, "PATIENCE_S", 1e9 * (cause == "recent start"))
    monkeypatch.setattr(held_keys, "DEFERRED_KEYS_MAX", int(cause != "many keys"))

    async def story(world):
        await put(world, "old")
        region = Restarted(world)
        await put(world, "new")
        assert (await region.run(), region.scopes) == ([], {"everything"})

        region.region_hold = None
        assert (await region.run(), region.scopes) == (["new", "old"], set())

    run(story)


def test_a_comparison_skips_undecided_keys_until_the_operator_has_decided(run):
    async def story(world):
        world.refused = {"a", "b"}
        await put(world, "a", "b")
        await world.catch_up(world.follower())
        world.refused, region = set(), Restarted(world)
        await retry_replication(world.gateway, HERE, compares_all=True)
        assert (await region.run(), region.scopes) == ([], {"everything"})

        region.region_hold, region.undecided = None, {"a"}
        assert (await region.run(), region.scopes) == (["b"], {"here/a"})

        region.undecided.clear()
        assert (await region.run(), region.scopes) == (["a"], set())

    run(story)


def test_a_replayed_version_does_not_hide_a_newer_version_from_a_peer(run):
    async def story(world):
        await put(world, "key")
        region = Restarted(world)
        region.region_hold = None
        await put(world, *"abcdefgh")  # The newer version is beyond the stream's next position.
        (old,) = await world.versions(HERE, "key")
        hlc = world.index.read(applied_position)[1]
        newer = msgspec.structs.replace(
            old, hlc=hlc, version_id=bytes(16), etag="f" * 32, home_region="other"
        )
        location = world.named(HERE).bucket_id, HERE, "key"
        await commit(world, commands.MergeVersion, *location, newer, Content(b"y"))

        await region.run()

        assert [at for key, at in world.arrived if key == "key"] == [old.hlc, newer.hlc]

    run(story)


def test_held_keys_do_not_keep_later_deferred_keys_waiting(run, monkeypatch):
    monkeypatch.setattr(large_objects, "_NOTES_MAX", 2)

    async def story(world):
        await put(world, *"abcde")
        region = Restarted(world)
        assert await region.run() == []

        region.region_hold, region.undecided = None, set("abcd")
        arrived = [key for _ in range(6) for key in await region.run()]
        assert (arrived, region.scopes) == (["e"], {"here/a"})

    run(story)
