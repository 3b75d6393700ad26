"""The next holder of a lock reads what the last holder wrote, as Terraform expects."""

import pytest

from rucket.model.errors import RegionUnreachableError
from rucket.service.geo.sending.peers import Peer
from tests.simulation.product.stories.conditional_requests import CREATE, read
from tests.simulation.product.stories.coordinated import run_coordinated
from tests.simulation.product.stories.default_bucket import LARGE, prepare

VERSIONING = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"


@pytest.fixture(autouse=True)
def stalled_streams_leave_regions_reachable(monkeypatch):
    monkeypatch.setattr("rucket.service.geo.sending.reachability.UNREACHABLE", "never")


async def update_under_lock(regions, region, state):
    await regions.do(region, "PUT /state/lock", region, CREATE)
    await regions.do(region, "PUT /state/old", state)
    await regions.do(region, "DELETE /state/lock")


@pytest.mark.parametrize("is_versioned", [False, True])
@pytest.mark.parametrize(("last", "following"), [("eu", "us"), ("us", "eu"), ("us", "ap")])
def test_the_state_arrives_with_the_lock(last, following, is_versioned):
    async def story(regions):
        await prepare(regions)
        if is_versioned:
            await regions.do("eu", "PUT /state?versioning=", VERSIONING)
        await update_under_lock(regions, last, "new")

        await regions.do(following, "PUT /state/lock", following, CREATE)
        assert (await regions.do(following, "GET /state/old")).body == b"new"

    run_coordinated(story)


def test_the_lock_stays_free_while_the_state_is_in_transit():
    async def story(regions):
        await prepare(regions)
        await update_under_lock(regions, "us", LARGE)

        assert (await regions.send("eu", "PUT /state/lock", "eu", CREATE)).status == 503
        assert await read(regions, "eu", "lock") is None
        await regions.converge()
        await regions.do("eu", "PUT /state/lock", "eu", CREATE)

    run_coordinated(story)


def test_a_lock_that_changes_hands_during_the_request_is_followed_too(monkeypatch):
    async def story(regions):
        await prepare(regions)
        await update_under_lock(regions, "us", "new")

        async def see_nothing(_handover):
            pass

        monkeypatch.setattr(
            "rucket.service.geo.requests.lock_handover.LockHandover.prepare", see_nothing
        )
        await regions.do("ap", "PUT /state/lock", "ap", CREATE)
        assert (await regions.do("ap", "GET /state/old")).body == b"new"

    run_coordinated(story)


def test_one_failed_call_does_not_skip_the_last_holders_region(monkeypatch):
    failures = [RegionUnreachableError("the connection was reset")]
    ask = Peer.ask

    async def fail_once(peer, call, request, *more):
        if failures and getattr(request, "removals_in", None):
            raise failures.pop()
        return await ask(peer, call, request, *more)

    async def story(regions):
        await prepare(regions)
        await update_under_lock(regions, "us", "new")
        monkeypatch.setattr(Peer, "ask", fail_once)

        await regions.do("eu", "PUT /state/lock", "eu", CREATE)
        assert not failures
        assert (await regions.do("eu", "GET /state/old")).body == b"new"

    run_coordinated(story)
