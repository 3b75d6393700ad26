"""Adapts a scenario to the command line's options and to the features of the server."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Any

from chaos.drills import KillNodes
from chaos.errors import ChaosError
from chaos.faults.host_faults import ROLES, BreakHost, check_node_name
from chaos.faults.pod_faults import BreakPod
from chaos.scenario import Requirement
from chaos.system.group import MemberSelector, NodeRole, member_name
from rucket_platform.histories.history import Kind
from rucket_platform.targets.capabilities import Capability, Support

if TYPE_CHECKING:
    from collections.abc import Mapping

    from chaos.scenario import Scenario
    from rucket_platform.targets.capabilities import Finding

CONDITIONS = {Capability.IF_NONE_MATCH: Kind.CREATE, Capability.IF_MATCH: Kind.REPLACE}
_FAILOVER_MARGIN_S = 3.0


def with_node(scenario: Scenario, node: str, member_count: int) -> Scenario | None:
    """Aim a scenario's faults at a node. Return None unless all of them hit one node by role.

    Raises:
        ChaosError: The cluster that the scenario starts has no such node.
    """
    faults = []
    for planned in scenario.faults:
        fault: Any = planned.fault
        if isinstance(fault, BreakHost | BreakPod | KillNodes) and fault.node is not None:
            fault = replace(fault, node=node)
        elif getattr(fault, "selector", None) in ROLES:
            fault = _with_selector(fault, node, member_count)
        else:
            return None
        faults.append(replace(planned, fault=fault))
    description = f"{scenario.description} In this run, the target is: {node}."
    return replace(scenario, faults=tuple(faults), description=description) if faults else None


def _with_selector(fault: Any, node: str, member_count: int) -> Any:
    names = [member_name(number) for number in range(member_count)]
    check_node_name(node, names)
    selector = NodeRole(node) if node in ROLES else MemberSelector((names.index(node),))
    return replace(fault, selector=selector)


def with_objectives(scenario: Scenario, rpo_s: float | None, rto_s: float | None) -> Scenario:
    """Set the limits of a failover scenario. The region stays down for longer than the RTO."""
    if Requirement.FRONT not in scenario.needs:
        return scenario
    limits = scenario.hypothesis
    limits = replace(
        limits,
        loss_s_max=limits.loss_s_max if rpo_s is None else rpo_s,
        failover_max_s=limits.failover_max_s if rto_s is None else rto_s,
    )
    shortest_s = min(planned.duration_s for planned in scenario.faults)
    extra_s = max(0.0, limits.failover_max_s + _FAILOVER_MARGIN_S - shortest_s)
    faults = tuple(replace(one, duration_s=one.duration_s + extra_s) for one in scenario.faults)
    return replace(
        scenario, hypothesis=limits, faults=faults, duration_s=scenario.duration_s + extra_s
    )


def with_working_conditions(scenario: Scenario, findings: Mapping[Capability, Finding]) -> Scenario:
    """Keep only the conditional writes that work without faults. The others would mask faults.

    Raises:
        ChaosError: A probe was inconclusive.
    """
    for finding in findings.values():
        if finding.support is Support.UNKNOWN:
            raise ChaosError(f"cannot probe {finding}. Pass `--conditional-writes on` or `off`.")
    kinds = frozenset(CONDITIONS[one.capability] for one in findings.values() if one.works)
    return replace(scenario, load=replace(scenario.load, conditions=kinds))
