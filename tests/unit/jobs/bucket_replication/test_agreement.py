"""Whatever happens on the way, the newest version of each key is the same in both buckets."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from rucket.model.buckets.replication import DestinationBucket
from rucket.model.errors import S3Error
from rucket.service.bucket_replication.administration import retry_replication
from rucket.service.bucket_replication.targets import TargetUnavailableError
from rucket.service.s3.objects import Deletion, delete_object
from rucket.service.s3.versions import change_object
from rucket.state.commands import ObjectChanges
from tests.unit.jobs.bucket_replication.replicated_world import HERE, THERE, ReplicatedWorld
from tests.unit.service.actions import put

_KEYS = st.sampled_from("ab")
_EVENTS = st.one_of(
    st.tuples(st.just("put"), _KEYS, st.sampled_from([b"", b"1", b"2", b"x" * 5000])),
    st.tuples(st.just("delete"), _KEYS),
    st.tuples(st.just("tag"), _KEYS, st.sampled_from("12")),
    st.tuples(st.just("step"), st.integers(1, 3)),
    st.tuples(st.just("send aside")),
    st.tuples(st.just("restart")),
    st.tuples(st.just("away"), st.booleans()),
    st.tuples(st.just("refuse"), st.sets(_KEYS)),
    st.tuples(st.just("retry"), st.booleans()),
    st.tuples(st.just("lose the log")),
)


async def _happen(world, workers, event):
    """One thing; returns who replicates from then on."""
    bucket = world.named(HERE)
    follower, large_objects = workers
    match event:
        case ("put", key, data):
            world.bucket = bucket
            await put(world, key, data)
        case ("delete", key):
            await delete_object(world.gateway, bucket, Deletion(key))
        case ("tag", key, value):
            await change_object(world.gateway, bucket, key, None, ObjectChanges(tags={"t": value}))
        case ("step", count):
            for _ in range(count):
                await follower.step()
        case ("send aside",):
            await large_objects.step()
        case ("restart",):
            return world.follower_and_aside(large_size_bytes_min=5000)
        case ("away", is_unreachable):
            world.is_unreachable = is_unreachable
        case ("refuse", keys):
            world.refused = keys
        case ("retry", is_all):
            await retry_replication(world.gateway, HERE, compares_all=is_all)
        case ("lose the log",):
            world.first = len(world.commits.commands)
    return workers


async def _newest(world, bucket, key):
    versions = await world.versions(bucket, key)
    if not versions or versions[0].is_delete_marker:
        return None
    return versions[0].etag, versions[0].tags


@pytest.mark.thorough
@settings(max_examples=150)
@given(st.lists(_EVENTS, max_size=25))
def test_both_buckets_agree_in_the_end(events):
    """Once the target takes everything, and is offered again what it had refused."""
    world = ReplicatedWorld()

    async def scenario():
        await world.begin()
        await world.replicate(HERE, DestinationBucket("", THERE))
        workers = world.follower_and_aside(large_size_bytes_min=5000)
        for event in events:
            try:
                workers = await _happen(world, workers, event)
            except S3Error, TargetUnavailableError:
                continue
        world.is_unreachable, world.refused = False, set()
        await retry_replication(world.gateway, HERE, compares_all=False)
        while await workers[0].step() or await workers[1].step():
            pass
        for key in "ab":
            assert await _newest(world, THERE, key) == await _newest(world, HERE, key), key
            if await _newest(world, HERE, key) is not None:
                assert world.status(HERE, key) == "COMPLETED"

    world.run(scenario())
