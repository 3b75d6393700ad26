"""Restores, undoes and moves while processes crash, the power fails and another client writes."""

import json
from contextlib import suppress
from urllib.parse import urlencode

import pytest

from rucket.ports.transport import ConnectionLostError
from rucket.service.s3 import key_history
from rucket.wire.app import make_app
from tests.simulation.final_checks import check_rows
from tests.simulation.nemesis import Nemesis
from tests.simulation.s3_client import S3Client
from tests.simulation.world import CREDENTIALS, World
from tests.simulation.world_settings import WorldSettings
from tests.simulator.trace import Trace

_KEYS = "abcdef"


class _Scenario:
    def __init__(self, world):
        self.world, self.random = world, world.scheduler.random_stream("restore")
        self.s3 = S3Client(
            CREDENTIALS,
            world.client_tasks,
            world.client_clock,
            world.pick_gateway,
            random=self.random,
            may_fail=lambda: False,
        )

    async def send(self, method, key="", query="", headers=None, body=b""):
        """Repeats a request until its result is known."""
        for _ in range(200):
            await self.world.client_tasks.sleep(self.random.random() * 0.05)
            with suppress(ConnectionLostError, TimeoutError):
                _, response = await self.s3.send(method, f"/history/{key}", query, headers, body)
                if response.status != 503:
                    assert response.status in {200, 204, 404, 409, 412}, response.body
                    return response
        raise AssertionError("the server did not recover")

    async def steps(self, method, **query):
        while True:
            response = await self.send(method, query=urlencode({"x-rucket-restore": "", **query}))
            step = json.loads(response.body)
            assert not step["failed_count"]
            if step["next_token"] is None:
                return step
            query["token"] = step["next_token"]

    async def contents(self):
        responses = {key: await self.send("GET", key) for key in _KEYS}
        return {key: it.body for key, it in responses.items() if it.status == 200}

    async def change(self):
        for key in self.random.choices(_KEYS, k=8):
            if self.random.random() < 0.3:
                await self.send("DELETE", key)
            else:
                await self.send("PUT", key, body=self.random.randbytes(10_000))
        return await self.contents()

    async def run(self):
        world, tasks = self.world, self.world.client_tasks
        world.start()
        await self.send("PUT", headers={"x-amz-bucket-object-lock-enabled": "true"})
        nemesis = Nemesis(world, 0.5, disk_fails=False)
        faults = tasks.spawn(nemesis.run(), "nemesis")
        earlier = await self.change()
        time = (await self.steps("GET", time="1970-01-01T00:00Z"))["undo_time"]
        later = await self.change()

        preview = await self.steps("GET", time=time)
        writer = tasks.spawn(self.send("PUT", "a", body=b"concurrent"), "writer")
        await self.steps("POST", time=time, token=preview["restore_token"])
        await writer
        assert await self.contents() == {**earlier, "a": b"concurrent"}

        undo = await self.steps("GET", time=preview["undo_time"])
        await self.steps("POST", time=preview["undo_time"], token=undo["restore_token"])
        assert await self.contents() == later

        for key, body in later.items():
            source = {"x-amz-copy-source": f"/history/{key}"}
            await self.send("POST", f"moved/{key}", "x-rucket-move=", source)
            assert (await self.send("GET", f"moved/{key}")).body == body
        nemesis.stop()
        await faults
        assert nemesis.counts
        await self.contents()


@pytest.mark.parametrize("seed", range(4))
def test_a_restore_and_its_undo_are_exact_despite_crashes(seed, monkeypatch):
    monkeypatch.setattr(key_history, "ENTRIES_PER_STEP", 3)
    world = World(seed, Trace(), WorldSettings(make_app=make_app, gateway_count=2))
    gateway = world.gateway_of_clients()

    async def run():
        await _Scenario(world).run()
        await gateway.tasks.run_blocking(check_rows, gateway, world.window.may_be_lost)

    try:
        world.prepare_disk()
        world.scheduler.run(world.clients, run())
    finally:
        world.scheduler.close()
