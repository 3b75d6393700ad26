"""An idle log wakes rarely, and reacts at full speed as soon as it has work."""

import pytest

from rucket.cluster.consensus.engine import Timing
from rucket.cluster.log.ticker import IDLE_AFTER_S, TICK_S, Ticker
from tests.unit.service.world import World


@pytest.mark.parametrize(("is_leader", "idle_rate"), [(True, 5.5), (False, 1.7)])
@pytest.mark.parametrize("change", [{"position": 2}, {"is_waiting": True}])
def test_ticks_slow_down_until_the_log_has_work(is_leader, idle_rate, change):
    world, ticks = World(), []
    state = {"position": 1, "is_waiting": False, "is_leader": is_leader}
    ticker = Ticker(world.tasks, world.gateway.clock, Timing(), lambda: ticks.append(None))

    async def ticks_per_s(duration_s):
        ticks.clear()
        ticker.adapt(**state)
        await world.tasks.sleep(duration_s)
        return len(ticks) / duration_s

    async def measure():
        ticker.start()
        rates = [await ticks_per_s(2 * IDLE_AFTER_S), await ticks_per_s(30.2)]
        state.update(change)
        return [*rates, await ticks_per_s(0.31)]

    assert world.run(measure()) == pytest.approx([1 / TICK_S, idle_rate, 1 / TICK_S], rel=0.15)
