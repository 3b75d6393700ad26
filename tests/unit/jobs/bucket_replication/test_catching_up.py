"""The status reports a target as caught up only if it has accepted every change."""

from contextlib import suppress
from dataclasses import fields
from types import SimpleNamespace

import pytest

from rucket.model.buckets.replication import DestinationBucket
from rucket.service.admin.replication_progress import report_targets
from rucket.service.bucket_replication.targets import TargetUnavailableError
from rucket.service.context import GatewayContext
from tests.unit.jobs.bucket_replication.replicated_world import HERE, THERE, ReplicatedWorld
from tests.unit.service.actions import put


async def _report(world):
    ports = {
        each.name: getattr(world.gateway, each.name) for each in fields(world.gateway) if each.init
    }
    ports["open_log"] = lambda: SimpleNamespace(read=world.read, close=lambda: None)
    (target,) = await report_targets(GatewayContext(**ports), HERE)
    return target


def _run(scenario):
    world = ReplicatedWorld()

    async def main():
        await world.begin()
        world.bucket = world.named(HERE)
        await world.replicate(HERE, DestinationBucket("", THERE))
        await scenario(world)

    world.run(main())


def test_the_progress_of_an_idle_target_advances_with_the_clock():
    async def scenario(world):
        await put(world, "key", b"data")
        assert not (await _report(world)).is_caught_up
        await world.catch_up(world.follower())
        world.make_bucket("unrelated")
        await world.tasks.sleep(86_400)
        now_ms = world.gateway.clock.wall_ms()

        target = await _report(world)

        assert target.is_caught_up
        assert target.done_until_ms >= now_ms

    _run(scenario)


@pytest.mark.parametrize("obstacle", ["unreachable", "refused", "deferred", "truncated"])
def test_a_target_that_lacks_a_version_has_not_caught_up(obstacle):
    async def scenario(world):
        follower, _ = world.follower_and_aside(2 if obstacle == "deferred" else 100)
        await world.tasks.sleep(60)  # The follower stores its position only at intervals.
        await world.catch_up(follower)
        assert (await _report(world)).is_caught_up
        world.is_unreachable = obstacle in {"unreachable", "truncated"}
        world.refused = {"key"} if obstacle == "refused" else set()
        await put(world, "key", b"data")
        with suppress(TargetUnavailableError):
            await world.catch_up(follower)
        if obstacle == "truncated":
            world.first = len(world.commits.commands) + 1

        assert not (await _report(world)).is_caught_up

    _run(scenario)
