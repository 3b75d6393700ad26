"""A grant exposes nothing that a region has deleted or overwritten, whatever that region knew."""

import json

import pytest

from rucket.model.errors import OverloadedError
from rucket.service.geo.permissions import unsent_writes
from rucket.state.grants.pending_grants import pending_grants
from tests.simulation.http_exchange import HttpRequest, exchange
from tests.simulation.product.stories.coordinated import NAMES, run_coordinated
from tests.simulation.product.stories.divergence import stop_waiting
from tests.simulation.product.world.ways import Ways
from tests.simulation.s3_client import HOST
from tests.simulator.process import SimulatedTasks

_ALLOW = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject"}
_POLICY = {"Version": "2012-10-17", "Statement": [{**_ALLOW, "Resource": "arn:aws:s3:::site/*"}]}


@pytest.fixture
def backlog(monkeypatch):
    """Returns a set of texts. A stream's request waits for as long as it contains one of them."""
    held, send = set(), Ways.request

    async def request(ways, source, target, sent):
        while any(text in sent.body for text in held):
            await ways._tasks.sleep(0.1)
        return await send(ways, source, target, sent)

    monkeypatch.setattr(Ways, "request", request)
    monkeypatch.setattr("rucket.model.messages.region_messages.COMPRESSION_RATIO_MAX", 0)
    return held


async def _begin(regions):
    regions.links.late_rate = regions.streams.late_rate = 0.0
    await regions.do("eu", "PUT /site")
    await regions.do("eu", "DELETE /site?publicAccessBlock=")
    for key in ("open", "secret"):
        await regions.do("eu", f"PUT /site/{key}", key)
    await regions.converge()
    await regions.tasks.sleep(3)


async def _publish(regions, region):
    await regions.do(region, "PUT /site?policy=", json.dumps(_POLICY))


async def _read(regions, region, key):
    """Returns what an anonymous client receives."""
    request = HttpRequest("GET", f"/site/{key}".encode(), b"", {"host": HOST}, b"")
    response = await exchange(regions.regions[region].pick_gateway(), request)
    return response.body.decode() if response.status == 200 else response.status


async def _read_everywhere(regions, key):
    await regions.tasks.sleep(3)
    return {await _read(regions, name, key) for name in NAMES}


@pytest.mark.parametrize("listed_max", [500, 0], ids=["listed", "too-many-to-list"])
@pytest.mark.parametrize("granter", NAMES)
def test_a_grant_follows_an_overwrite_of_an_object_that_had_not_arrived(
    monkeypatch, backlog, granter, listed_max
):
    monkeypatch.setattr("rucket.service.geo.permissions.unsent_writes._WRITES_MAX", listed_max)

    async def story(regions):
        await _begin(regions)
        backlog.update((b"first draft", b"second draft"))
        await regions.do("eu", "PUT /site/report", "first draft")
        await regions.tasks.sleep(1)
        await regions.do("ap", "PUT /site/report", "second draft")
        await _publish(regions, granter)

        assert "first draft" not in await _read_everywhere(regions, "report")
        backlog.clear()
        await regions.converge()
        assert await _read_everywhere(regions, "report") == {"second draft"}

    run_coordinated(story)


@pytest.mark.parametrize(
    ("writers", "listed_max"), [(NAMES, 500), (["eu"], 0)], ids=["everywhere", "too-many-to-list"]
)
def test_a_backlog_of_other_keys_delays_no_grant(monkeypatch, backlog, writers, listed_max):
    monkeypatch.setattr("rucket.service.geo.permissions.unsent_writes._WRITES_MAX", listed_max)

    async def story(regions):
        await _begin(regions)
        backlog.add(b"a long film")
        for name in writers:
            await regions.do(name, f"PUT /site/from-{name}", "a long film")
        await _publish(regions, "us")

        assert await _read_everywhere(regions, "open") == {"open"}

    run_coordinated(story)


def test_a_grant_follows_the_deletions_of_a_region_that_only_a_third_region_reaches():
    async def story(regions):
        await _begin(regions)
        regions.links.cut = {("ap", "eu"), ("eu", "ap")}
        regions.streams.cut = set(regions.links.cut)
        await regions.do("eu", "DELETE /site/secret")
        await regions.tasks.sleep(3)
        await stop_waiting(regions, "ap", "eu")
        await _publish(regions, "ap")

        assert "secret" not in await _read_everywhere(regions, "secret")
        await regions.converge()
        assert await _read_everywhere(regions, "open") == {"open"}

    run_coordinated(story)


@pytest.mark.parametrize("is_silent", [False, True])
def test_no_grant_waits_for_a_region_that_nobody_reaches(is_silent):
    async def story(regions):
        await _begin(regions)
        regions.links.is_silent = regions.streams.is_silent = is_silent
        regions.isolate("eu")
        await regions.do("eu", "DELETE /site/secret")
        await stop_waiting(regions, "ap", "eu")
        await _publish(regions, "ap")

        assert [await _read(regions, name, "open") for name in ("ap", "us")] == ["open"] * 2
        assert not regions.regions["us"].gateway_of_clients().index.read(pending_grants)

    run_coordinated(story)


@pytest.mark.parametrize("fault", ["slow", "failing"])
def test_a_grant_follows_a_region_that_cannot_list_its_unsent_writes(monkeypatch, backlog, fault):
    run_blocking = SimulatedTasks.run_blocking

    async def faulty(tasks, work, *arguments):
        if work is unsent_writes._logged_versions:
            if fault == "failing":
                raise OverloadedError("no thread is free")
            await tasks.sleep(10)
        return await run_blocking(tasks, work, *arguments)

    async def story(regions):
        await _begin(regions)
        backlog.add(b"second draft")
        await regions.do("eu", "PUT /site/secret", "second draft")
        monkeypatch.setattr(SimulatedTasks, "run_blocking", faulty)
        await _publish(regions, "us")

        assert "secret" not in await _read_everywhere(regions, "secret")
        backlog.clear()
        await regions.converge()
        assert await _read_everywhere(regions, "secret") == {"second draft"}

    run_coordinated(story)
