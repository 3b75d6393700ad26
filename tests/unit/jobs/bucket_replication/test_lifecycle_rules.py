"""Lifecycle rules leave alone what is still to be replicated."""

import dataclasses

import pytest

from rucket.jobs.lifecycle.lifecycle_job import LifecyclePass
from rucket.model.buckets.configurations import (
    LIFECYCLE,
    LifecycleConfiguration,
    LifecycleExpiration,
    LifecycleRule,
    NoncurrentVersionExpiration,
    NoncurrentVersionTransition,
    Transition,
    encode_configuration,
)
from rucket.model.buckets.replication import DestinationBucket, Switch
from rucket.service.bucket_replication.administration import retry_replication
from rucket.service.bucket_replication.status import replication_watermarks
from rucket.service.s3.buckets import put_configuration
from rucket.service.s3.objects import Deletion, delete_object
from rucket.state.commands import JoinRegions
from rucket.state.versions.object_versions import name_of
from tests.unit.jobs.bucket_replication.replicated_world import HERE, THERE, ReplicatedWorld
from tests.unit.service.actions import put

_MARKERS = {"delete_marker_replication": Switch(status="Enabled")}
_RULES = {
    "current versions expire": {"expiration": LifecycleExpiration(days=0)},
    "noncurrent versions expire": {
        "noncurrent_version_expiration": NoncurrentVersionExpiration(noncurrent_days=1)
    },
    "current versions change their class": {
        "transition": (Transition(days=0, storage_class="STANDARD_IA"),)
    },
    "noncurrent versions change their class": {
        "noncurrent_version_transition": (
            NoncurrentVersionTransition(noncurrent_days=0, storage_class="STANDARD_IA"),
        )
    },
}


class _Actions(list):
    """An observer that keeps what was done."""

    acted = list.append


async def _pass(world):
    actions = _Actions()
    await world.tasks.sleep(1)
    await LifecyclePass(world.gateway, actions, day_ms=1).run()
    return actions


async def _rule(world, **rule):
    stored = encode_configuration(
        LifecycleConfiguration(rule=(LifecycleRule(status="Enabled", prefix="", **rule),))
    )
    await put_configuration(world.gateway, world.named(HERE), LIFECYCLE, stored)


def _run(scenario):
    world = ReplicatedWorld()

    async def whole():
        await world.begin()
        await scenario(world)

    world.run(whole())


@pytest.mark.parametrize("rule", _RULES)
def test_a_rule_waits_until_the_target_has_a_version(rule):
    """However it isn't there yet: not sent, or refused until it is offered again."""

    async def scenario(world):
        await _rule(world, **_RULES[rule])
        await world.replicate(HERE, DestinationBucket("", THERE), **_MARKERS)
        follower = world.follower()
        world.bucket = world.named(HERE)
        await put(world, "key", b"first")
        await put(world, "key", b"second")
        assert await _pass(world) == []

        world.refused = {"key"}
        await world.catch_up(follower)
        assert await _pass(world) == []

        world.refused = set()
        await retry_replication(world.gateway, HERE, compares_all=False)
        await world.catch_up(follower)
        assert len(await _pass(world)) == 1
        assert len(await world.versions(THERE, "key")) == 2

    _run(scenario)


def test_a_delete_marker_stays_until_the_target_has_it():
    """Though nothing is behind it any more."""

    async def scenario(world):
        await _rule(world, expiration=LifecycleExpiration(expired_object_delete_marker=True))
        await world.replicate(HERE, DestinationBucket("", THERE), **_MARKERS)
        follower = world.follower()
        world.bucket = world.named(HERE)
        await put(world, "key", b"data")
        await world.catch_up(follower)
        (version,) = await world.versions(HERE, "key")
        await delete_object(world.gateway, world.bucket, Deletion("key"))
        await delete_object(world.gateway, world.bucket, Deletion("key", version=name_of(version)))
        assert await _pass(world) == []

        await world.catch_up(follower)

        assert await _pass(world) == ["marker_removed"]
        assert (await world.versions(THERE, "key"))[0].is_delete_marker

    _run(scenario)


def test_a_rule_doesn_t_wait_for_what_is_replicated_nowhere():
    """The replication rule is about other keys."""

    async def scenario(world):
        await _rule(world, **_RULES["noncurrent versions expire"])
        await world.replicate(HERE, DestinationBucket("", THERE), prefix="other/")
        world.bucket = world.named(HERE)
        await put(world, "key", b"first")
        await put(world, "key", b"second")

        assert await _pass(world) == ["expired"]

    _run(scenario)


def test_a_rule_waits_for_what_another_region_replicates():
    """That one says how far it is, and which of its versions were refused."""

    async def scenario(world):
        settings = world.gateway.settings
        elsewhere = dataclasses.replace(settings, region="zz")
        here = dataclasses.replace(settings, other_regions=("zz",))
        world.gateway = dataclasses.replace(world.gateway, settings=elsewhere)
        await world.gateway.commits.commit(JoinRegions(bytes(16), "zz"))
        await _rule(world, **_RULES["noncurrent versions expire"])
        await world.replicate(HERE, DestinationBucket("", THERE))
        world.bucket, follower = world.named(HERE), world.follower()
        await put(world, "key", b"first")
        await put(world, "key", b"second")

        async def removed():
            with world.index.snapshot() as snapshot:
                said = replication_watermarks(snapshot)
            actions = _Actions()
            await world.tasks.sleep(1)
            gateway = dataclasses.replace(world.gateway, settings=here)
            await LifecyclePass(gateway, actions, 1, {"zz": said}.get).run()
            return actions

        assert await removed() == []
        world.refused = {"key"}
        await world.catch_up(follower)
        assert await removed() == []
        world.refused = set()
        await retry_replication(world.gateway, HERE, compares_all=False)
        await world.catch_up(follower)
        assert await removed() == ["expired"]

    _run(scenario)
