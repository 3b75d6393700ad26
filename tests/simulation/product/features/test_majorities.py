"""A write to a Global bucket needs a peer, unless the operator has declared all peers away."""

import pytest

from rucket.service.geo.requests import global_writes
from tests.simulation.cluster.claims import FalseClaimError
from tests.simulation.product.features import claims, old_state
from tests.simulation.product.features.final_state import until_converged
from tests.simulation.product.features.plan import PLAIN, Feature, Plan
from tests.simulation.product.features.run import run_seed
from tests.simulation.product.features.serving import cut_off, first_response

PLAN = Plan((1, 1), frozenset({Feature.GLOBAL_WRITES}))


def test_a_region_that_was_forced_to_serve_is_a_majority_only_until_its_peer_returns():
    """Seed 474644275 wrote in such a region."""

    async def course(deployment, workload):
        home, _ = deployment.regions.values()
        await until_converged(deployment)
        backup = await old_state.take_backup(deployment, home)
        cut_off(deployment, home)
        restored = await old_state.replace_region(deployment, home, backup)
        await first_response(deployment, restored)
        assert await workload.put(restored, f"/{PLAIN}/alone", 100)

        deployment.ways.cut.clear()
        await deployment.until(lambda: not claims.serves_alone(restored), "the peer's return")
        cut_off(deployment, restored)
        assert not await workload.put(restored, f"/{PLAIN}/later", 100)
        deployment.ways.cut.clear()

    run_seed(0, PLAN, course)


@pytest.mark.parametrize("is_overridden", [False, True])
def test_the_checker_finds_a_write_that_skips_a_present_peer(monkeypatch, is_overridden):
    async def course(deployment, workload):
        home, _ = deployment.regions.values()
        home.is_overridden = is_overridden
        cut_off(deployment, home)
        with monkeypatch.context() as patch:
            patch.setattr(global_writes, "required_peers", lambda *_: [])
            with pytest.raises(FalseClaimError, match="stored by a majority"):
                await workload.put(home, f"/{PLAIN}/key", 100)
        deployment.ways.cut.clear()

    run_seed(0, PLAN, course)
