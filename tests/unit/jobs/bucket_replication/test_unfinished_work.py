"""Bucket replication never reports a version as completed unless the target has it."""

import math

import pytest

from rucket.jobs.bucket_replication import follower as follower_module
from rucket.model.buckets.configurations import Tag
from rucket.model.buckets.replication import DestinationBucket, ReplicationFilter, Switch
from rucket.model.errors import CommitUnknownError, CorruptionError, DeviceError
from rucket.model.hlc import physical_ms_of
from rucket.service.bucket_replication.administration import (
    get_replication_status,
    retry_replication,
)
from rucket.service.s3 import buckets
from rucket.service.s3.versions import change_object
from rucket.state.commands import ObjectChanges, RaiseClusterVersion
from tests.unit.jobs.bucket_replication.replicated_world import (
    HERE,
    THERE,
    ReplicatedWorld,
    UnreliableTarget,
)
from tests.unit.service.actions import put

DESTINATION = DestinationBucket("", THERE)


def _run(scenario):
    world = ReplicatedWorld()

    async def main():
        await world.begin()
        world.bucket = world.named(HERE)
        await scenario(world)

    world.run(main())


async def _tag(world):
    changes = ObjectChanges(tags={"copy": "yes"})
    await change_object(world.gateway, world.named(HERE), "key", None, changes)


async def _running_follower(world):
    """Returns a follower whose stream already exists because of another bucket."""
    await world.replicate("late", DESTINATION)
    follower = world.follower()
    await world.catch_up(follower)
    return follower


def test_a_version_with_a_corrupt_row_fails_and_can_be_retried(monkeypatch):
    async def fail(*_):
        raise CorruptionError("a row", "checksum mismatch")

    async def scenario(world):
        await world.replicate(HERE, DESTINATION)
        await put(world, "key", b"data")
        with monkeypatch.context() as patch:
            patch.setattr(UnreliableTarget, "put_version", fail)
            await world.catch_up(world.follower())
        assert world.status(HERE, "key") == "FAILED"
        await retry_replication(world.gateway, HERE, compares_all=False)
        await world.catch_up(world.follower())
        assert await world.versions(THERE, "key")

    _run(scenario)


def test_an_error_while_a_batch_is_collected_loses_no_change(monkeypatch):
    def fail(*_):
        raise DeviceError("the index cannot be read")

    async def scenario(world):
        await world.replicate(HERE, DESTINATION)
        follower = await _running_follower(world)
        await put(world, "key", b"data")
        await world.replicate("late", DESTINATION, prefix="changed")
        await put(world, "later", b"data")
        with monkeypatch.context() as patch:
            patch.setattr(follower_module, "find_bucket", fail)
            with pytest.raises(DeviceError):
                await follower.step()
        await world.catch_up(follower)
        assert await world.versions(THERE, "key")

    _run(scenario)


def test_a_change_reaches_its_version_after_the_key_was_overwritten():
    async def scenario(world):
        await world.replicate(HERE, DESTINATION)
        await put(world, "key", b"old")
        await world.catch_up(world.follower())
        await _tag(world)
        await put(world, "key", b"new")
        await world.catch_up(world.follower())
        assert [each.tags for each in await world.versions(THERE, "key")] == [{}, {"copy": "yes"}]

    _run(scenario)


@pytest.mark.parametrize("large_size_bytes_min", [1, math.inf])
def test_a_version_is_sent_once_a_new_tag_makes_it_match(large_size_bytes_min):
    async def scenario(world):
        await world.gateway.commits.commit(RaiseClusterVersion(bytes(16), 6))
        tagged = ReplicationFilter(tag=Tag(key="copy", value="yes"))
        await world.replicate(HERE, DESTINATION, prefix=None, filter=tagged)
        follower, large = world.follower_and_aside(large_size_bytes_min)
        await put(world, "key", b"data")
        await world.replicate("late", DESTINATION)
        world.bucket = world.named("late")
        await put(world, "advances-the-position", b"data")
        await world.catch_up(follower)
        for _ in range(2):
            await _tag(world)
            assert world.status(HERE, "key") == "PENDING"
            await world.catch_up(follower)
            await world.catch_up(large)
            assert world.status(HERE, "key") == "COMPLETED"
            assert len(await world.versions(THERE, "key")) == 1

    _run(scenario)


def test_a_version_written_while_its_rule_is_stored_is_sent(monkeypatch):
    async def scenario(world):
        follower, store = await _running_follower(world), buckets.put_configuration

        async def write_and_store(*arguments):
            await put(world, "key", b"data")
            await world.catch_up(follower)
            await store(*arguments)

        monkeypatch.setattr(buckets, "put_configuration", write_and_store)
        await world.replicate(HERE, DESTINATION)
        await world.catch_up(follower)
        assert await world.versions(THERE, "key")

    _run(scenario)


def test_existing_objects_are_sent_although_the_gateway_dies_after_storing_the_rule(monkeypatch):
    async def scenario(world):
        await put(world, "key", b"data")
        follower, store = await _running_follower(world), buckets.put_configuration

        async def store_and_die(*arguments):
            await world.catch_up(follower)
            await store(*arguments)
            raise CommitUnknownError("the gateway was killed")

        monkeypatch.setattr(buckets, "put_configuration", store_and_die)
        with pytest.raises(CommitUnknownError):
            await world.replicate(
                HERE, DESTINATION, existing_object_replication=Switch(status="Enabled")
            )
        assert world.status(HERE, "key") == "PENDING"
        await world.catch_up(follower)
        assert await world.versions(THERE, "key")

    _run(scenario)


def test_a_deferred_version_holds_back_the_reported_progress_and_keeps_its_rule():
    async def scenario(world):
        await world.replicate(HERE, DESTINATION)
        follower, large = world.follower_and_aside(2)
        await put(world, "key", b"large")
        for prefix in ("a", "b"):
            await world.replicate(HERE, DESTINATION, prefix=prefix)
            await put(world, prefix, b"1")
            await world.catch_up(follower)
        (version,) = await world.versions(HERE, "key")
        (target,) = get_replication_status(world.gateway, HERE)
        assert target.done_until_ms <= physical_ms_of(version.hlc)
        await world.catch_up(large)
        assert await world.versions(THERE, "key")

    _run(scenario)
