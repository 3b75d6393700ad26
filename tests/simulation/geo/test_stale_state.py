"""Deletions are safe while the replication streams of three regions are delayed."""

import pytest

from rucket.jobs.lifecycle import LifecyclePass
from rucket.model import configurations as c
from rucket.observe.job_metrics import LifecycleMetrics
from rucket.service.geo.old_state import IncompleteStateError
from rucket.service.s3.buckets import put_configuration
from rucket.state.rows import find_bucket
from tests.simulation.geo import scenario
from tests.simulation.geo.region_world import TasksWithWays
from tests.simulation.geo.ways import Way
from tests.simulator.process import Process

NAMES = ("ap", "eu", "us")


@pytest.fixture(autouse=True)
def _use_three_regions(monkeypatch):
    monkeypatch.setattr(scenario, "NAMES", NAMES)


async def statuses(regions, request):
    return {(await regions.request(name, request)).status for name in NAMES}


def test_a_bucket_that_a_third_region_emptied_stays_deleted():
    async def story(regions):
        await regions.do("eu", "PUT /bucket", "PUT /bucket/key")
        await regions.agree()
        regions._ways.cut = {("us", "ap")}
        await regions.do("us", "DELETE /bucket/key")
        await regions.sleep(5)
        await regions.do("eu", "DELETE /bucket")
        await regions.sleep(5)
        await regions.agree()

        assert await statuses(regions, "GET /bucket") == {404}

    scenario.run_scenario(story)


def test_after_a_partition_only_the_remaining_rules_are_applied():
    rule = c.LifecycleRule(
        status="Enabled", filter=c.LifecycleFilter(), expiration=c.LifecycleExpiration(days=1000)
    )
    document = c.encode_configuration(c.LifecycleConfiguration(rule=(rule,)))

    async def story(regions):
        home = regions.regions["eu"]
        context = home.gateway_of_clients()
        for name in ("kept", "swept"):
            await regions.do("eu", f"PUT /{name}", f"PUT /{name}/key")
            with context.index.snapshot() as snapshot:
                bucket = find_bucket(snapshot, name)
            await put_configuration(context, bucket, c.LIFECYCLE, document)
        await regions.agree()
        peers = [Way(regions._ways, "eu", name) for name in home.others]
        tasks = TasksWithWays(Process(home.scheduler, "lifecycle"))
        lifecycle = LifecyclePass(context, LifecycleMetrics(), 1, regions=peers, region_tasks=tasks)

        regions.part()
        await regions.do("us", "DELETE /kept?lifecycle=")
        with pytest.raises(IncompleteStateError, match="is unavailable"):
            await lifecycle.run()
        regions._ways.cut.clear()
        job = lifecycle.job(3600)
        for _ in range(3):
            await job.step()
        await regions.agree()

        assert await statuses(regions, "GET /kept/key") == {200}
        assert await statuses(regions, "GET /swept/key") == {404}

    scenario.run_scenario(story)
