"""The deletion of an access key does not reach another region before the key's replacement."""

import pytest

from rucket.jobs.regions.queue import ChangeQueue
from rucket.jobs.regions.restrictions.lane import RestrictionLane
from rucket.service.geo.sending.confirmation import WAIT_S
from tests.simulation.product.features.plan import Feature, Plan
from tests.simulation.product.features.rotation import LockedOutError
from tests.simulation.product.features.run import run_seed


def hold(monkeypatch, owner, name):
    """Blocks a method until the returned list is cleared."""
    original, held = getattr(owner, name), [True]

    async def blocked(self, *arguments):
        while held:
            await self._ports.tasks.sleep(0.05)
        return await original(self, *arguments)

    monkeypatch.setattr(owner, name, blocked)
    return held


@pytest.mark.parametrize("seed", [1, 2])
def test_a_delayed_creation_does_not_deliver_a_keys_deletion_early(monkeypatch, seed):
    async def course(deployment, workload):
        home, other = deployment.regions.values()
        application = workload.application
        stream = hold(monkeypatch, ChangeQueue, "_send")
        assert await application.rotate()
        await deployment.sleep(2)
        assert await application.probe(other) == 1

        lane = hold(monkeypatch, RestrictionLane, "_send")
        assert await application.rotate()
        stream.clear()
        await deployment.sleep(1)
        deployment.ways.cut.add((home.name, other.name))

        assert await application.probe(other) in (1, 2)
        deployment.ways.cut.clear()
        lane.clear()

    run_seed(seed, Plan((1, 1), frozenset({Feature.IAM})), course)


def test_a_key_that_was_created_in_an_outage_can_arrive_after_the_old_keys_deletion(monkeypatch):
    """Seed 565587257 met this known limit. The region allows nothing extra, and it recovers."""

    async def course(deployment, workload):
        home, other = deployment.regions.values()
        application = workload.application
        assert await application.probe(other) == 0
        stream = hold(monkeypatch, ChangeQueue, "_send")
        lane = hold(monkeypatch, RestrictionLane, "_send")

        deployment.ways.cut.add((home.name, other.name))
        await deployment.sleep(WAIT_S + 2)
        assert await application.add_key()
        deployment.ways.cut.clear()
        assert await application.delete_previous_key()
        with pytest.raises(LockedOutError):
            await application.probe(other)

        stream.clear()
        lane.clear()
        assert await application.probe(other) == 1

    run_seed(1, Plan((1, 1), frozenset({Feature.IAM})), course)
