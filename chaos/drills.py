"""Drills: the forms that cluster and region scenarios take on a deployed stack."""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from chaos.faults.host_faults import resolve_node
from chaos.scenario import Hypothesis, Load, PlannedFault, Requirement, Scenario
from chaos.system.group import NodeRole
from rucket_platform.clients.health import is_live
from rucket_platform.errors import FaultError

if TYPE_CHECKING:
    from chaos.system.stage import Stage

_START_S = 4.0
_FAULT_S = 15.0
_CALM_S = 8.0
_RECOVERY_S_MAX = 60.0
_PROBE_TIMEOUT_S = 2.0


@dataclass(frozen=True, slots=True)
class PartitionRegion:
    """Cuts a deployed region off from the other regions. Clients still reach all regions."""

    name: str = "region cut off"

    def begin(self, stage: Stage) -> None:
        """Block the replication traffic."""
        stage.drill.guard.run("partition")

    def end(self, stage: Stage) -> None:
        """Restore the replication traffic."""
        stage.drill.guard.run("heal")


@dataclass(frozen=True, slots=True)
class KillNodes:
    """Kills a node of a deployed region, selected by name or role, or else all of its nodes."""

    node: str | None = None

    @property
    def name(self) -> str:
        """The label for this fault on the report's timeline."""
        return f"{self.node or 'region'}: kill -9"

    def begin(self, stage: Stage) -> None:
        """Kill the nodes."""
        names = stage.drill.region.nodes
        if self.node is not None:
            names = (resolve_node(stage, self.node, names),)
        stage.drill.guard.run("kill", *names)

    def end(self, stage: Stage) -> None:
        """Start the nodes, and verify that they had stayed down until now."""
        endpoints = stage.drill.region.target.endpoints
        down = [not is_live(endpoint, timeout_s=_PROBE_TIMEOUT_S) for endpoint in endpoints]
        stage.drill.guard.run("start")
        if not (any(down) if self.node else all(down)):
            raise FaultError("a killed node still responded, so the fault proves nothing")


def _drill(
    name: str,
    description: str,
    faults: tuple[PlannedFault, ...],
    needs: set[Requirement],
    load: Load,
    hypothesis: Hypothesis,
) -> Scenario:
    duration_s = max(planned.end_s for planned in faults) + _CALM_S
    requirements = frozenset({Requirement.STACK, *needs})
    return Scenario(name, description, faults, duration_s, requirements, load, hypothesis)


_REGION_LOAD = Load(
    client_count=4,
    key_count=4,
    sizes_bytes=(100, 9_000, 60_000),
    is_versioned=True,
    has_metadata=True,
)
_REGION_LIMITS = Hypothesis(recovery_s_max=_RECOVERY_S_MAX, clock_skew_s=0.5, overlap_min=0.1)

DRILLS: dict[str, Scenario] = {
    drill.name: drill
    for drill in (
        _drill(
            "regions-cut",
            "A deployed region is cut off from the other regions while clients change the same "
            "keys everywhere. Afterwards, every region has every version.",
            (PlannedFault(PartitionRegion(), _START_S, _FAULT_S),),
            {Requirement.DEPLOYMENT},
            _REGION_LOAD,
            replace(_REGION_LIMITS, fault_success_share_min=0.99, divergence_count_min=10),
        ),
        _drill(
            "region-lost",
            "All nodes of a deployed region are killed with kill -9, and clients fail over.",
            (PlannedFault(KillNodes(), _START_S, _FAULT_S),),
            {Requirement.DEPLOYMENT, Requirement.FRONT},
            replace(_REGION_LOAD, fails_over=True),
            _REGION_LIMITS,
        ),
        _drill(
            "region-lost-alone",
            "A deployed region is cut off for three seconds and then killed with kill -9. Its "
            "unreplicated writes reach the other regions after it restarts.",
            (
                PlannedFault(PartitionRegion(), _START_S, _FAULT_S + 4),
                PlannedFault(KillNodes(), _START_S + 3, _FAULT_S),
            ),
            {Requirement.DEPLOYMENT, Requirement.FRONT},
            replace(_REGION_LOAD, fails_over=True),
            replace(_REGION_LIMITS, divergence_count_min=1, loss_s_max=8),
        ),
        *(
            _drill(
                f"cluster-{role}-kill",
                "A node of a deployed cluster is killed with kill -9. The others keep serving.",
                (PlannedFault(KillNodes(role), _START_S, _FAULT_S),),
                set(),
                Load(),
                Hypothesis(fault_success_share_min=0.7, recovery_s_max=_RECOVERY_S_MAX),
            )
            for role in (NodeRole.LEADER, NodeRole.FOLLOWER)
        ),
    )
}
"""Each drill replaces the scenario of the same name if that scenario is named with --stack."""
