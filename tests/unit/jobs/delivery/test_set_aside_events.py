"""An event that a target does not accept blocks only its own key."""

import json
import random
from contextlib import suppress
from dataclasses import replace
from urllib.parse import quote

import pytest

from rucket.jobs.delivery.notification_retries import NotificationRetries
from rucket.model.errors import DeliveryFailedError, MessageRejectedError
from rucket.ports.index import Table
from rucket.state.inspection.row_contents import decode_row
from tests.simulation.outside import check_order_per_key
from tests.unit.jobs.delivery.notification_world import HOOK, Sink, World, rule

PATH = f"/_admin/v1/set-aside-events/{HOOK.id}"


class Consumer(Sink):
    """Raises `error` for the keys that start with ``bad``, and fails the next `outage` requests."""

    def __init__(self, error):
        super().__init__()
        self.error, self.outage = error, 0
        self.accepted, self.refused = [], []

    def send(self, messages):
        if self.outage:
            self.outage -= 1
            raise DeliveryFailedError("the target is down")
        for message in messages:
            if self.error and message.key.startswith("photos/bad"):
                self.refused.append(message)
                raise self.error("cannot process it")
            self.accepted.append(message)
            super().send([message])


class Scenario(World):
    async def start(self, *keys, error=MessageRejectedError, **options):
        self.consumer = Consumer(error)
        self.elect(**options)
        await self.configure(rule())
        await self.put(*keys)
        return self

    def elect(self, **options):
        self.jobs = self.minio_jobs(self.consumer, **options)

    def wait(self, seconds):
        self.node.clock.now_ms += seconds * 1000
        self.root.now_ms = self.alice.now_ms = self.node.clock.now_ms

    async def run(self, steps=12):
        for job in self.jobs * steps:
            with suppress(DeliveryFailedError):
                await job.step()

    async def listed(self):
        events, after = [], ""
        while True:
            response = await self.root.request("GET", f"{PATH}?limit=2&after={quote(after)}")
            page = json.loads(response.body)
            events += page["events"]
            if not (after := page["next"]):
                return events

    async def post(self, action, **selection):
        return await self.root.request("POST", f"{PATH}/{action}", json.dumps(selection).encode())

    @property
    def rows(self):
        return self.index.scan(Table.SET_ASIDE_EVENTS, b"", None, 1000)


@pytest.mark.parametrize("batch_size_max", [1, 10])
@pytest.mark.parametrize("error", [MessageRejectedError, DeliveryFailedError])
async def test_other_keys_pass_and_a_new_leader_delivers_the_rest(error, batch_size_max):
    keys = "bad", "bad", "a", "b", "bad", "a"
    world = await Scenario().start(*keys, error=error, batch_size_max=batch_size_max)
    consumer = world.consumer
    await world.run()

    assert sorted(consumer.keys) == ["a", "a", "b"]
    assert [each["last_error"] for each in await world.listed()] == ["cannot process it", "", ""]
    assert consumer.counts["set aside"] == 3
    assert all(decode_row(Table.SET_ASIDE_EVENTS, *row).key for row in world.rows)

    world.elect()
    consumer.error = None
    await world.put("bad")
    await world.run()
    assert "bad" not in consumer.keys
    world.wait(5)
    await world.run()

    assert consumer.keys.count("bad") == 4
    assert consumer.refused[0] in consumer.accepted
    check_order_per_key(consumer.accepted)
    assert (world.rows, consumer.counts["set aside"]) == ([], 0)


@pytest.mark.parametrize("outage", range(1, 12))
async def test_an_outage_sets_nothing_aside_whenever_it_ends(outage):
    world = await Scenario().start(*"abcab")
    world.consumer.outage = outage
    await world.run()

    assert (sorted(world.consumer.keys), world.rows) == ([*"aabbc"], [])
    check_order_per_key(world.consumer.accepted)


async def test_a_good_event_is_found_behind_many_failing_events_and_batches(monkeypatch):
    bad = [f"bad{number}" for number in range(20)]
    world = await Scenario().start(*bad, "good", error=DeliveryFailedError)
    monkeypatch.setattr(world, "read", lambda after, *_: world.entries[after : after + 1])
    await world.run()

    assert world.consumer.keys == ["good"]


async def test_a_slow_event_is_set_aside_after_two_timeouts():
    def time_out(message):
        world.wait(10)
        return DeliveryFailedError(message)

    world = await Scenario().start("bad", "a", "b", error=time_out)
    await world.run(2)

    assert (sorted(world.consumer.keys), len(world.consumer.refused)) == (["a", "b"], 2)


async def test_a_full_store_blocks_the_target_and_loses_nothing():
    world = await Scenario().start("bad1", "bad2", "a", set_aside_bytes_max=800)
    await world.run()

    with pytest.raises(DeliveryFailedError, match="set_aside_bytes_max"):
        await world.jobs[0].step()
    assert len(await world.listed()) == 1
    world.consumer.error = None
    await world.post("retry", all=True)
    await world.run()
    assert sorted(world.consumer.keys) == ["a", "bad1", "bad2"]


async def test_nothing_is_set_aside_if_the_limit_is_zero():
    world = await Scenario().start("bad", "a", set_aside_bytes_max=0)
    await world.run()

    assert (world.consumer.keys, world.rows) == ([], [])


async def test_discarding_an_event_releases_the_later_events_of_its_key():
    world = await Scenario().start("bad", "bad", "bad2")
    await world.run()
    first, second, other = await world.listed()
    world.consumer.error = None

    for wrong in ({}, {"id": "x"}, {"key": "photos/ba"}, {"all": True, "id": first["id"]}):
        assert (await world.post("discard", **wrong)).status == 400
    assert (await world.post("discard", id=first["id"])).status == 200
    await world.run()

    assert [each["s3"]["object"]["sequencer"] for each in world.consumer.records] == [second["id"]]
    assert await world.listed() == [other]


async def test_retries_slow_down_and_respect_the_targets_users():
    world = await Scenario().start("bad")
    for _ in range(16):
        await world.run(1)
        world.wait(5)
    assert len(world.consumer.refused) == 5

    world.elect(target=replace(HOOK, users=frozenset()))
    await world.post("retry", key="photos/bad")
    await world.run()
    assert len(world.consumer.refused) == 5
    assert "`users`" in (await world.listed())[0]["last_error"]


async def test_a_failing_attempt_does_not_cancel_a_retry_that_was_requested_meanwhile(monkeypatch):
    world = await Scenario().start("bad")
    await world.run()
    send, requests = NotificationRetries._send, [True, True]

    async def send_during_request(job, event):
        error = await send(job, event)
        if requests and requests.pop():
            await world.post("retry", all=True)
        return error

    monkeypatch.setattr(NotificationRetries, "_send", send_during_request)
    world.wait(5)
    await world.run()

    # The first delivery, the attempt that was due, and one attempt for each request.
    assert len(world.consumer.refused) == 4


async def test_a_retired_target_leaves_no_events_behind():
    world = await Scenario().start("bad")
    await world.run()
    assert world.rows
    await world.configure()

    await world.upkeep().step()

    assert world.rows == []


@pytest.mark.thorough
@pytest.mark.parametrize("seed", range(8))
async def test_every_event_arrives_in_order_despite_competing_leaders(seed):
    choose, world = random.Random(seed).choice, await Scenario().start()
    leaders, consumer = [world.jobs], world.consumer
    for _ in range(30):
        await world.put(choose(["a", "b", "bad1", "bad2"]))
        consumer.error = choose([None, MessageRejectedError, *[DeliveryFailedError] * 3])
        consumer.outage = choose([0, 0, 3, 9])
        world.wait(choose([0, 0, 6]))
        leaders.append(world.minio_jobs(consumer, batch_size_max=choose([1, 5])))
        world.jobs = choose(leaders[-3:])
        await world.run(choose([0, 1, 4]))
    consumer.error, consumer.outage = None, 0
    world.wait(3600)
    await world.run(35)

    assert (len(set(consumer.accepted)), world.rows) == (30, [])
    check_order_per_key(consumer.accepted)
