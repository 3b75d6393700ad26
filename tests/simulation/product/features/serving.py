"""Checks that only regions with old state stop serving, and overrides a long catch-up."""

from __future__ import annotations

from rucket.state.regions.serving import Reason
from tests.simulator.errors import SimulationError

PATIENCE_S = 20.0
_POLL_S = 0.5


class NeedlessClosureError(SimulationError):
    """A region stops serving, although it has lost nothing."""


async def watch_gate(deployment, region):
    """Runs forever. A peer may be lost, and versions may be undecided or unreadable."""
    closed_s = None
    while True:
        await deployment.sleep(_POLL_S)
        if (closure := region.closure) is None:
            closed_s = None
            continue
        may_have_lost = region.is_replacement or region.database is not None
        if closure.reason == Reason.ROLLED_BACK and not may_have_lost:
            raise NeedlessClosureError(f"{region.name} reports {closure}")
        closed_s = closed_s or deployment.now_s()
        if deployment.now_s() - closed_s >= deployment.patience_s:
            region.is_overridden = True
            await region.send("POST", "/_geo/serve", b"{}")


def cut_off(deployment, region):
    for name in region.others:
        deployment.ways.cut |= {(name, region.name), (region.name, name)}


async def first_response(deployment, region, target="/", **arguments):
    """Returns the first response that is not a 503."""
    while (response := await region.send("GET", target, **arguments)) is None:
        await deployment.sleep(0.02)
    return response
