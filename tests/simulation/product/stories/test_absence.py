"""Lifecycle rules run while a region is declared away, and that region's return loses nothing."""

import json
from contextlib import suppress
from dataclasses import replace

import pytest

from rucket.jobs.lifecycle.lifecycle_job import LifecyclePass
from rucket.model.errors import RegionRejectedError
from rucket.observe.metrics.job_metrics import LifecycleMetrics
from rucket.service.geo.membership.closing import close_region
from rucket.service.geo.progress.stream_notes import AWAY, OUTDATED
from rucket.service.geo.recovery.old_state import IncompleteStateError
from rucket.state.regions.serving import Reason
from tests.simulation.product.stories.coordinated import NAMES, run_coordinated, texts
from tests.simulation.product.stories.divergence import stop_waiting
from tests.simulation.product.stories.openings import await_opening
from tests.simulation.product.world.peers import TasksWithWays, Way
from tests.simulator.process import Process

EXPIRY = "<Expiration><Days>1000</Days></Expiration>"
NONCURRENT = (
    "<NoncurrentVersionExpiration><NoncurrentDays>{}</NoncurrentDays></NoncurrentVersionExpiration>"
)
VERSIONING = "<VersioningConfiguration><Status>{}</Status></VersioningConfiguration>"


async def set_rule(regions, actions):
    rule = f"<Rule><ID>logs</ID><Status>Enabled</Status><Filter></Filter>{actions}</Rule>"
    document = f"<LifecycleConfiguration>{rule}</LifecycleConfiguration>"
    await regions.do("eu", "PUT /logs?lifecycle=", document)
    await regions.converge()


async def cut_off(regions, name):
    await await_opening(regions)
    regions.isolate(name)


def lifecycle_of_eu(regions):
    """Returns a pass for which a day lasts one millisecond."""
    home = regions.regions["eu"]
    peers = [Way(regions.links, "eu", name) for name in home.others]
    tasks = TasksWithWays(Process(home.scheduler, "lifecycle"))
    context = home.gateway_of_clients()
    context = replace(context, settings=replace(context.settings, started_at_ms=0))
    return LifecyclePass(context, LifecycleMetrics(), 1, regions=peers, region_tasks=tasks)


async def declare(regions, region="us", **fields):
    response = await regions.send("eu", "POST /_geo/away", json.dumps({"region": region, **fields}))
    return json.loads(response.body) if response.status == 200 else response.status


def has_note(regions, note):
    index = regions.regions["eu"].gateway_of_clients().index
    return index.read(lambda snapshot: note.exists(snapshot, "geo/us"))


async def read_everywhere(regions, path):
    """Returns the body or the status in each region, once that region serves clients."""
    found = set()
    for name in NAMES:
        for _ in range(120):
            if (response := await regions.send(name, f"GET {path}")).status != 503:
                break
            await regions.tasks.sleep(1)
        found.add(response.body if response.status == 200 else response.status)
    return found


@pytest.mark.parametrize("versioning", ["", "Enabled", "Suspended"])
def test_expired_objects_stay_deleted_and_unsent_writes_survive(versioning):
    async def story(regions):
        await regions.do("eu", "PUT /logs")
        if versioning:
            await regions.do("eu", "PUT /logs?versioning=", VERSIONING.format(versioning))
        for key in ("old", "rewritten"):
            await regions.do("eu", f"PUT /logs/{key}", "old")
        await set_rule(regions, EXPIRY)
        await cut_off(regions, "us")
        for key in ("rewritten", "unsent"):
            await regions.do("us", f"PUT /logs/{key}", "new")
        await regions.tasks.sleep(2)
        lifecycle = lifecycle_of_eu(regions)
        with pytest.raises(IncompleteStateError, match="rucket geo away us"):
            await lifecycle.run()

        assert (await declare(regions))["expiring_count"] == 1
        assert has_note(regions, OUTDATED)
        assert await lifecycle.run() == 2
        await regions.converge()

        assert await read_everywhere(regions, "/logs/old") == {404}
        assert await read_everywhere(regions, "/logs/rewritten") == {b"new"}
        assert await read_everywhere(regions, "/logs/unsent") == {b"new"}
        await regions.tasks.sleep(20)
        assert not has_note(regions, AWAY)

    run_coordinated(story)


def test_a_version_is_noncurrent_only_from_its_expiration_and_keeps_its_last_marker():
    async def story(regions):
        await regions.do("eu", "PUT /logs")
        await regions.do("eu", "PUT /logs?versioning=", VERSIONING.format("Enabled"))
        await regions.do("eu", "PUT /logs/key", "data")
        await set_rule(regions, EXPIRY + NONCURRENT.format(10_000))
        await cut_off(regions, "us")
        await declare(regions)
        await regions.tasks.sleep(11)
        lifecycle = lifecycle_of_eu(regions)

        assert [await lifecycle.run(), await lifecycle.run()] == [1, 0]
        await regions.tasks.sleep(11)
        assert [await lifecycle.run(), await lifecycle.run()] == [1, 0]
        assert [hold.key for hold in lifecycle.holds()] == ["key"]

    run_coordinated(story)


def test_an_unsent_lock_defeats_an_expiration_in_the_new_home():
    async def story(regions):
        await regions.do("us", "PUT /logs", headers={"x-amz-bucket-object-lock-enabled": "true"})
        version = (await regions.do("us", "PUT /logs/key", "held")).headers["x-amz-version-id"]
        await regions.do("us", "PUT /logs/key", "newer")
        await regions.converge()
        await set_rule(regions, NONCURRENT.format(1000))
        await cut_off(regions, "us")
        hold = "<LegalHold><Status>ON</Status></LegalHold>"
        await regions.do("us", f"PUT /logs/key?legal-hold=&versionId={version}", hold)

        assert (await declare(regions, dry_run=True))["homes"] == ["logs"]
        assert (await declare(regions))["moved_count"] == 1
        await regions.tasks.sleep(2)
        assert await lifecycle_of_eu(regions).run() == 1
        assert version not in texts(await regions.do("eu", "GET /logs?versions="), "VersionId")
        await regions.converge()

        assert await read_everywhere(regions, f"/logs/key?versionId={version}") == {b"held"}

    run_coordinated(story)


def test_only_an_unavailable_peer_can_be_declared_away_and_the_declaration_can_be_cancelled():
    async def story(regions):
        await regions.do("eu", "PUT /logs")
        await regions.do("eu", "PUT /logs/key", "data")
        await set_rule(regions, EXPIRY)
        assert [await declare(regions, name) for name in ("us", "eu", "mars")] == [400] * 3
        await cut_off(regions, "us")

        assert (await declare(regions, dry_run=True))["away_since_ms"] is None
        assert not has_note(regions, OUTDATED)
        since_ms = (await declare(regions))["away_since_ms"]
        await regions.tasks.sleep(2)
        assert (await declare(regions))["away_since_ms"] == since_ms
        assert (await declare(regions, away=False))["away_since_ms"] is None

        assert has_note(regions, OUTDATED)
        with pytest.raises(IncompleteStateError):
            await lifecycle_of_eu(regions).run()

    run_coordinated(story)


def test_a_region_that_refuses_calls_may_have_clients_and_needs_force():
    async def story(regions):
        await await_opening(regions)
        deliver = regions.links.request

        async def refuse(source, target, request):
            if target == "us":
                raise RegionRejectedError("the server has another geo.secret")
            return await deliver(source, target, request)

        regions.stall_replication()
        regions.links.request = refuse

        refusal = await regions.send("eu", "POST /_geo/away", '{"region": "us"}')
        assert b"still responds" in refusal.body
        assert (await declare(regions, force=True))["away_since_ms"]

    run_coordinated(story)


def test_a_global_bucket_needs_a_majority_of_the_regions_that_are_not_away():
    async def story(regions):
        await regions.create_bucket("state", "Global")
        await regions.do("eu", "PUT /_geo/buckets/state", '{"home_region": "us"}')
        await regions.converge()
        await cut_off(regions, "eu")
        await regions.tasks.sleep(10)

        assert (await declare(regions, "ap"))["blocked_count"] == 1
        assert (await regions.send("eu", "PUT /state/plain", "eu")).status == 503
        view = await declare(regions)

        assert (view["homes"], view["blocked_count"]) == ([], 0)
        await regions.do("eu", "PUT /state/plain", "eu")
        await regions.do("eu", "PUT /state/lock", "eu", {"if-none-match": "*"})

    run_coordinated(story)


async def remove_rule_without_eu(regions):
    """Leaves eu with a due object, and with a rule that us has removed."""
    await regions.do("eu", "PUT /logs")
    await regions.do("eu", "PUT /logs/key", "data")
    await set_rule(regions, EXPIRY)
    await cut_off(regions, "us")
    await stop_waiting(regions, "us", "eu", "ap")
    await regions.do("us", "DELETE /logs?lifecycle=")
    await regions.tasks.sleep(2)


def test_a_declaration_from_old_state_does_not_apply_to_a_region_that_responds():
    async def story(regions):
        await remove_rule_without_eu(regions)
        await declare(regions)
        regions.links.cut.clear()  # As after a restore, the stream has not reached that region yet.

        with suppress(IncompleteStateError):
            await lifecycle_of_eu(regions).run()

        await regions.converge()
        assert await read_everywhere(regions, "/logs/key") == {b"data"}

    run_coordinated(story)


def test_after_a_restart_lifecycle_rules_wait_until_the_declaration_is_repeated():
    async def story(regions):
        await remove_rule_without_eu(regions)
        assert (await declare(regions))["away_since_ms"]
        await regions.tasks.sleep(1)
        regions.regions["eu"].kill_all()
        await regions.tasks.sleep(20)

        assert has_note(regions, AWAY)
        assert has_note(regions, OUTDATED)
        lifecycle = lifecycle_of_eu(regions)
        with pytest.raises(IncompleteStateError, match="rucket geo away us"):
            await lifecycle.run()
        await declare(regions)
        assert await lifecycle.run() == 1

    run_coordinated(story)


def test_a_region_that_is_catching_up_neither_makes_nor_uses_a_declaration():
    async def story(regions):
        await remove_rule_without_eu(regions)
        await declare(regions)
        context = regions.regions["eu"].gateway_of_clients()
        await context.tasks.spawn(close_region(context, Reason.ROLLED_BACK), "close")

        with pytest.raises(IncompleteStateError):
            await lifecycle_of_eu(regions).run()
        assert (await declare(regions, away=False))["away_since_ms"] is None
        assert await declare(regions) == 400

    run_coordinated(story)


def test_only_the_first_pass_waits_for_an_absent_region_that_drops_packets():
    async def story(regions):
        await regions.do("eu", "PUT /logs")
        await set_rule(regions, EXPIRY)
        await cut_off(regions, "us")
        regions.links.is_silent = True
        await declare(regions)
        lifecycle, scheduler = lifecycle_of_eu(regions), regions.regions["eu"].scheduler

        for key in ("first", "second"):
            await regions.do("eu", f"PUT /logs/{key}", "data")
            await regions.tasks.sleep(2)
            started_s = scheduler.now_s
            assert await lifecycle.run() == 1

        assert scheduler.now_s - started_s < 5

    run_coordinated(story)
