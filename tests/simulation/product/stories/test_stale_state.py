"""Deletions are safe while the replication streams of three regions are delayed."""

import pytest

from rucket.jobs.lifecycle.lifecycle_job import LifecyclePass
from rucket.model.buckets import configurations as c
from rucket.observe.metrics.job_metrics import LifecycleMetrics
from rucket.service.geo.recovery.old_state import IncompleteStateError
from rucket.service.s3.buckets import put_configuration
from rucket.state.rows import find_bucket
from tests.simulation.product.stories import scenario
from tests.simulation.product.stories.coordinated import run_coordinated
from tests.simulation.product.stories.divergence import stop_waiting
from tests.simulation.product.world.peers import TasksWithWays, Way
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
        async def statuses_of(path):
            return {(await regions.send(name, f"GET {path}")).status for name in NAMES}

        home = regions.regions["eu"]
        context = home.gateway_of_clients()
        for name in ("kept", "swept"):
            await regions.do("eu", f"PUT /{name}")
            await regions.do("eu", f"PUT /{name}/key", "data")
            with context.index.snapshot() as snapshot:
                bucket = find_bucket(snapshot, name)
            await put_configuration(context, bucket, c.LIFECYCLE, document)
        await regions.converge()
        peers = [Way(regions.links, "eu", name) for name in home.others]
        tasks = TasksWithWays(Process(home.scheduler, "lifecycle"))
        lifecycle = LifecyclePass(context, LifecycleMetrics(), 1, regions=peers, region_tasks=tasks)

        regions.isolate("us")
        await stop_waiting(regions, "us", "eu", "ap")
        await regions.do("us", "DELETE /kept?lifecycle=")
        await regions.tasks.sleep(2)  # The rule is due after 1,000 days of one millisecond.
        with pytest.raises(IncompleteStateError, match="is unavailable"):
            await lifecycle.run()
        regions.streams.cut.clear()
        regions.links.cut.clear()
        job = lifecycle.job(3600)
        while (pause_s := (await job.step()).pause_s) < 3600:
            assert home.scheduler.now_s < 120, lifecycle.holds()
            await regions.tasks.sleep(pause_s)
        await regions.converge()

        assert await statuses_of("/kept/key") == {200}
        assert await statuses_of("/swept/key") == {404}

    run_coordinated(story)  # Only these regions respond to requests for the state of a key.
