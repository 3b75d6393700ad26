"""Prepares a deployed stack for a drill, and restores the stack afterwards."""

from __future__ import annotations

from contextlib import contextmanager
from dataclasses import replace
from typing import TYPE_CHECKING

from chaos.drills import PartitionRegion
from chaos.errors import ChaosError
from chaos.scenario import Requirement
from chaos.system.stage import Drill, Stage
from rucket_platform.clients.admin import AdminClient
from rucket_platform.clients.health import Health, probe
from rucket_platform.errors import AdminApiError, ServerUnreachable
from rucket_platform.faults.guard import guarded
from rucket_platform.invocation import command
from rucket_platform.wait import poll

if TYPE_CHECKING:
    from collections.abc import Iterator

    from chaos.scenario import Scenario
    from rucket_platform.targets.stack_regions import StackRegion

_NODE_COUNT_MIN = 3
_HEALTHY_TIMEOUT_S = 60.0
_FAILBACK_TIMEOUT_S = 400.0
"""After several drills, the endpoint waits for minutes before it returns to the region."""
_PROBE_TIMEOUT_S = 5.0


def missing_for_drill(scenario: Scenario, region: StackRegion) -> list[str]:
    """Return the prerequisites of a drill that the region does not meet."""
    if region.breakable is None:
        return [Requirement.STACK]
    if Requirement.DEPLOYMENT in scenario.needs:
        return [] if region.peers else ["a stack with several replicating regions"]
    return [] if len(region.nodes) >= _NODE_COUNT_MIN else ["a region with at least three nodes"]


@contextmanager
def drill_stage(scenario: Scenario, region: StackRegion) -> Iterator[Stage]:
    """Yield the stage of a drill. With several regions, the region that fails comes first.

    Raises:
        ChaosError: The stack was unhealthy, so a fault could have caused a real outage.
        FaultError: The region could not be prepared or restored.
    """
    if Requirement.DEPLOYMENT not in scenario.needs:
        region = replace(region, peers=())
    if Requirement.FRONT not in scenario.needs:
        region = replace(region, shared=None)
    targets = (region.target, *region.peers)
    clients = replace(region.target, endpoints=tuple(url for t in targets for url in t.endpoints))
    checked = region.target
    if region.peers:
        checked = replace(checked, endpoints=tuple(target.endpoint for target in targets))
    _await_health(region)
    assert region.breakable is not None, "the drill's prerequisites were checked earlier"
    with guarded(region.breakable, command("up", region.stack)) as guard:
        if any(isinstance(planned.fault, PartitionRegion) for planned in scenario.faults):
            guard.run("prepare_partition")
            _await_health(region)
        yield Stage(checked, (), _drill=Drill(region, guard, region.shared or clients))


def _await_health(region: StackRegion) -> None:
    timeout_s = _HEALTHY_TIMEOUT_S if region.shared is None else _FAILBACK_TIMEOUT_S
    if not poll(lambda: not _health_problem(region), timeout_s=timeout_s) and (
        problem := _health_problem(region)
    ):
        raise ChaosError(
            f"no fault was injected, because {problem}. Check the stack with "
            f"`{command('status', region.stack)}`."
        )


def _health_problem(region: StackRegion) -> str:
    targets = (region.target, *region.peers)
    for endpoint in (url for target in targets for url in target.endpoints):
        if probe(endpoint, timeout_s=_PROBE_TIMEOUT_S) is not Health.READY:
            return f"the node at {endpoint} is not ready"
    try:
        for target in targets if region.peers else ():
            for peer in AdminClient(target.connection()).geo_status().peers:
                if peer.state != "following":
                    return f"replication from {target.name} to {peer.name} is {peer.state}"
        if region.shared is not None:
            serving = AdminClient(region.shared.connection()).info().region
            if serving != region.target.s3_region:
                return f"the shared endpoint sends clients to {serving}, not to {region.name}"
    except (AdminApiError, ServerUnreachable) as error:
        return f"a status request failed: {error}"
    return ""
