"""An imported version counts as replicated only once it has arrived, however old its date is."""

import pytest

from rucket.model.buckets.replication import DestinationBucket
from rucket.model.objects.imports import ImportControl, import_of
from rucket.model.records import Content
from rucket.service.bucket_replication.administration import retry_replication
from rucket.service.imports.control import control_import
from rucket.service.imports.passes import ImportPass
from rucket.state import commands
from rucket.state.cluster_version import NEWEST_CLUSTER_VERSION
from tests.support.object_import import SOURCE, version
from tests.unit.jobs.bucket_replication.replicated_world import HERE, THERE, ReplicatedWorld


@pytest.mark.parametrize("fault", ["", "truncated log", "refusal"])
def test_a_target_receives_the_versions_in_order_when_the_import_ends(fault):
    world = ReplicatedWorld()

    async def scenario():
        context = world.gateway
        await context.commits.commit(
            commands.RaiseClusterVersion(bytes(16), NEWEST_CLUSTER_VERSION)
        )
        await world.begin()
        await control_import(context, world.named(HERE), ImportControl("begin", SOURCE))
        bucket = world.named(HERE)
        pass_id = import_of(bucket).pass_id
        current = ImportPass(context, bucket, pass_id)
        for order in (3, 1, 2):
            put, data = version("a", str(order), bytes(order), order=order)
            await current.put(put, current.new_metadata(put, {}, {}), Content(data))
        await world.replicate(HERE, DestinationBucket("", THERE))
        await world.catch_up(world.follower())
        assert (world.arrived, world.status(HERE, "a")) == ([], "PENDING")
        await control_import(context, bucket, ImportControl("finish", pass_id=pass_id))
        assert world.status(HERE, "a") == "PENDING"
        if fault == "truncated log":
            world.first = len(world.commits.commands) + 1
        elif fault == "refusal":
            world.refused = {"a"}
            await world.catch_up(world.follower())
            assert world.status(HERE, "a") == "FAILED"
            world.refused = set()
            await retry_replication(context, HERE, compares_all=False)
        follower = world.follower()
        await world.catch_up(follower)
        await world.tasks.sleep(60)  # The follower saves its position only periodically.
        await world.catch_up(follower)
        assert world.arrived == [("a", 1), ("a", 2), ("a", 3)]
        assert world.status(HERE, "a") == "COMPLETED"

    world.run(scenario())
