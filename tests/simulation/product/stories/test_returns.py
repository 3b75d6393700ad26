"""A declaration covers every survivor, and a region that was away opens only once it is current."""

import json

import pytest

from rucket.service.geo.progress.stream_notes import AWAY, STREAM_PREFIX
from rucket.service.geo.requests.coordination import start_gate
from rucket.state.regions.serving import CLOSURE, OPENING
from rucket.state.rows import find_bucket
from tests.simulation.product.conflicts.deployment import WitnessedServer
from tests.simulation.product.stories.coordinated import NAMES, run_coordinated

_POLL_S = 0.02


@pytest.fixture(autouse=True)
def enforced_gates(monkeypatch):
    monkeypatch.setattr(WitnessedServer, "_start_gate", lambda _, gateway: start_gate(gateway))


def run(story, seed=0):
    """Runs a story once all regions serve clients."""

    async def begin(regions):
        watch = Watch(regions)
        await watch.until(lambda: not any(map(watch.is_closed, NAMES)))
        regions.links.late_rate = regions.streams.late_rate = 0.0
        await story(regions, watch)

    run_coordinated(begin, seed)


class Watch:
    """Reads the state of the regions between any two steps of the simulation."""

    def __init__(self, regions):
        self._regions = regions
        self._indexes = {}
        self.reopen()

    def reopen(self):
        self._indexes = {
            name: each.gateway_of_clients().index for name, each in self._regions.regions.items()
        }

    def is_closed(self, name):
        return self._indexes[name].read(CLOSURE.exists)

    def opening(self, name):
        return self._indexes[name].read(OPENING.read)

    def has_bucket(self, name, bucket):
        return self._indexes[name].read(lambda rows: find_bucket(rows, bucket)) is not None

    def skipping(self, name):
        """Returns the regions in which a region is away."""
        return {
            other
            for other, index in self._indexes.items()
            if index.read(lambda rows: AWAY.exists(rows, STREAM_PREFIX + name))
        }

    async def until(self, condition, timeout_s=90):
        for _ in range(round(timeout_s / _POLL_S)):
            if condition():
                return
            await self._regions.tasks.sleep(_POLL_S)
        raise AssertionError("the condition never held")

    async def await_return(self, name):
        await self.until(lambda: self.is_closed(name))
        await self.until(lambda: not self.is_closed(name))
        assert not self.skipping(name)


async def away(regions, place, region, **fields):
    response = await regions.send(place, "POST /_geo/away", json.dumps({"region": region} | fields))
    return json.loads(response.body) if response.status == 200 else response.body.decode()


def cut(regions, *pairs):
    """Cuts exactly these links, in both directions."""
    links = {link for one, other in pairs for link in ((one, other), (other, one))}
    regions.links.cut, regions.streams.cut = set(links), set(links)


async def home_of(regions, place, bucket):
    return json.loads((await regions.do(place, f"GET /_geo/buckets/{bucket}")).body)["home_region"]


def test_one_command_applies_in_every_survivor_and_moves_the_homes():
    async def story(regions, watch):
        await regions.do("us", "PUT /logs")
        regions.isolate("us")

        view = await away(regions, "eu", "us")

        assert (view["notified"], view["moved_count"], view["home_count"]) == (["ap"], 1, 0)
        assert watch.skipping("us") == {"ap", "eu"}
        assert await home_of(regions, "ap", "logs") == "eu"
        await away(regions, "ap", "us", away=False)
        assert not watch.skipping("us")

    run(story)


def test_regions_that_are_down_together_are_named_together():
    async def story(regions, watch):
        await regions.do("us", "PUT /from-us")
        await regions.do("ap", "PUT /from-ap")
        regions.isolate("eu")

        assert list((await away(regions, "eu", "us", dry_run=True))["unnotified"]) == ["ap"]
        view = await away(regions, "eu", ["us", "ap"])

        assert (view["unnotified"], view["moved_count"]) == ({}, 2)
        assert watch.skipping("us") == watch.skipping("ap") == {"eu"}

    run(story)


def test_a_region_that_responds_to_another_survivor_is_not_declared_away():
    async def story(regions, watch):
        cut(regions, ("eu", "us"))

        assert "us still responds to region ap" in await away(regions, "eu", "us")
        assert not watch.skipping("us")

    run(story)


def test_a_forced_declaration_closes_the_region_and_lasts_until_it_has_caught_up():
    async def story(regions, watch):
        await regions.do("eu", "PUT /logs")
        regions.stall_replication()

        await away(regions, "eu", "us", force=True)

        assert (await regions.send("us", "GET /logs")).status == 503
        await regions.tasks.sleep(20)
        assert watch.skipping("us") == {"ap", "eu"}
        cut(regions)
        await watch.await_return("us")

    run(story)


@pytest.mark.parametrize("seed", range(2))
@pytest.mark.parametrize("event", ["none", "cancel", "survivor restarts", "region restarts"])
def test_a_returning_region_opens_only_with_every_change_that_skipped_it(event, seed):
    async def story(regions, watch):
        regions.isolate("us")
        await away(regions, "eu", "us")
        created = []

        async def create_buckets():
            while True:
                name = f"bucket-{len(created)}"
                place = ("ap", "eu")[len(created) % 2]
                await regions.do(place, f"PUT /{name}")
                created.append(name)
                await regions.tasks.sleep(0.1)

        if event.endswith("restarts"):
            regions.regions["eu" if event.startswith("survivor") else "us"].kill_all()
            await regions.tasks.sleep(20)
            watch.reopen()
        assert watch.skipping("us") == {"ap", "eu"}
        creating = regions.tasks.spawn(create_buckets(), "create buckets")
        await regions.tasks.sleep(2)
        if event == "cancel":
            await away(regions, "eu", "us", away=False)
        regions.links.late_rate = regions.streams.late_rate = 0.5
        cut(regions)

        await watch.await_return("us")

        assert created
        assert [name for name in created if not watch.has_bucket("us", name)] == []
        creating.cancel()

    run(story, seed)


def test_a_slow_clock_in_the_survivor_does_not_hide_the_declaration():
    async def story(regions, watch):
        regions.regions["us"].clock.leap(20_000)
        await away(regions, "eu", "us", force=True)
        await watch.await_return("us")

        await away(regions, "eu", "us", force=True)

        assert watch.is_closed("us")

    run(story)


def test_a_returning_region_waits_for_every_survivor_that_is_not_away_itself():
    async def story(regions, watch):
        regions.isolate("us")
        await away(regions, "eu", "us")
        cut(regions, ("ap", "us"))
        await watch.until(lambda: watch.is_closed("us"))

        await regions.tasks.sleep(30)
        assert watch.is_closed("us")
        preview = await regions.do("us", "POST /_geo/serve", '{"dry_run": true}')
        assert b"rucket geo away ap" in preview.body

        regions.isolate("ap")
        await away(regions, "eu", "ap")
        await watch.until(lambda: not watch.is_closed("us"))
        assert watch.skipping("ap") == {"eu", "us"}

    run(story)


def test_regions_that_declared_each_other_away_stay_open_and_merge():
    async def story(regions, watch):
        regions.isolate("us")
        await away(regions, "eu", "us")
        await away(regions, "us", ["ap", "eu"])
        for name in NAMES:
            await regions.do(name, f"PUT /from-{name}")
        openings = [watch.opening(name) for name in NAMES]

        await regions.converge()

        await watch.until(lambda: not any(map(watch.skipping, NAMES)), timeout_s=5)
        assert not any(map(watch.is_closed, NAMES))
        assert [watch.opening(name) for name in NAMES] == openings

    run(story)


def test_an_override_is_readmitted_by_responding_peers_and_declares_the_silent_peers_away():
    async def story(regions, watch):
        regions.stall_replication()
        await away(regions, "eu", "us", force=True)
        regions.links.cut = {("us", "ap")}

        await regions.do("us", "POST /_geo/serve", "{}")

        assert not watch.is_closed("us")
        assert (watch.skipping("us"), watch.skipping("ap")) == ({"ap"}, {"us"})

    run(story)
