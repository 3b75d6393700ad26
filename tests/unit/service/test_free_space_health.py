"""The readiness of a node whose devices fill up."""

import pytest

from rucket.model.errors import OperatingError
from rucket.service.health.health_checks import CHECK_INTERVAL_S, CapacityHealth
from tests.simulator.single_process import Run


@pytest.mark.thorough
def test_a_gateway_that_is_rarely_checked_answers_by_the_present_state():
    """Otherwise a node with many gateways would be ready and not, by turns."""
    run, state = Run(), "room"

    def is_full_alone():
        if state == "broken":
            raise OperatingError("the registry of devices can't be read")
        return state == "full"

    async def answers():
        nonlocal state
        health = CapacityHealth(is_full_alone, run.tasks)
        found = [health.is_healthy()]
        for next_state in ("full", "room", "full", "broken", "full"):
            await run.tasks.sleep(60)
            state = next_state
            await run.tasks.sleep(2 * CHECK_INTERVAL_S)
            found.append(health.is_healthy())
        return found

    assert run.run(answers()) == [True, False, True, False, True, False]
