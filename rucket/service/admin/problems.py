"""Combines the problems that the nodes of a region report into a single list."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.model.device_numbers import number_conflicts
from rucket.observe.problems.problem_rules import (
    LEADER_MISSING,
    NODE_DOWN,
    NODE_UNREACHABLE,
    PROCESS_MISSING,
    ROOT_KEY_ROTATION_S,
    ROOT_KEYS_DIFFER,
    VOTER_UNREACHABLE,
)
from rucket.observe.problems.problem_watch import describe_duration
from rucket.observe.problems.runbooks import RUNBOOKS
from rucket.ports.monitoring import Problem, Runbook, Severity

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from rucket.model.device_numbers import NumberConflict
    from rucket.model.records import ClusterNode
    from rucket.ports.monitoring import NodeStatus

STATUS_AGE_MS_MAX: Final = 60_000
"""The age at which a status becomes stale. Nodes measure their status every 10 seconds."""

_RENUMBERING: Final = Runbook(
    (
        "Run `rucket admin device list` on the node to find the path of the device.",
        (
            "Add an empty directory with the same `storage_classes` to the node's devices. It can "
            "be on the same disk, and it gets a number that matches the other nodes."
        ),
        "Set `draining = true` for the old device, and restart the node.",
        "Remove the old device from the settings once it is `drained`.",
    ),
    "docs/guides/devices.md#draining-a-device",
)


def is_fresh(status: NodeStatus) -> bool:
    """Returns whether a status is recent enough to describe its node."""
    return status.age_ms is not None and status.age_ms <= STATUS_AGE_MS_MAX


def combine_problems(
    nodes: Sequence[str],
    statuses: Mapping[str, NodeStatus],
    rows: Sequence[ClusterNode] = (),
) -> tuple[Problem, ...]:
    """Returns each problem once. Confirmed problems come first, with the critical ones on top.

    Args:
        statuses: The reported statuses, by node name. Nodes that did not respond are omitted.
        rows: The rows of the cluster's current nodes.
    """
    fresh = [each for each in statuses.values() if is_fresh(each)]
    reported = [problem for status in fresh for problem in status.problems]
    if sum(each.name == LEADER_MISSING for each in reported) < len(fresh):
        reported = [each for each in reported if each.name != LEADER_MISSING]
    else:  # The steps for a missing voter need a quorum.
        reported = [each for each in reported if each.name != VOTER_UNREACHABLE]
    for node in nodes:
        if node not in statuses:
            same = [each for each in reported if (each.name, each.node) == (NODE_UNREACHABLE, node)]
            reported = [each for each in reported if each not in same]
            since_ms = min((each.since_ms for each in same if each.since_ms), default=None)
            reported.append(_node_down(node, since_ms))
        elif not is_fresh(status := statuses[node]):
            reported.append(_no_status(node, status))
    reported += _root_key_problems(statuses)
    reported += map(_number_problem, number_conflicts(rows))
    reported.sort(
        key=lambda each: (
            not each.is_confirmed,
            each.severity is not Severity.CRITICAL,
            each.since_ms or 0,
            each.summary,
        )
    )
    unique: dict[str, Problem] = {}
    for problem in reported:
        unique.setdefault(problem.summary, problem)
    return tuple(unique.values())


def _root_key_problems(statuses: Mapping[str, NodeStatus]) -> list[Problem]:
    """Reports different root keys. The problem is unconfirmed during a rolling restart."""
    known = {
        name: status
        for name, status in sorted(statuses.items())
        if is_fresh(status) and status.root_key_checksum
    }
    groups: dict[bytes, list[str]] = {}
    for name, status in known.items():
        groups.setdefault(status.root_key_checksum, []).append(name)
    # Checksums that are keyed with different cluster secrets cannot be compared.
    secrets = {status.secret_ids[0] for status in known.values() if status.secret_ids}
    if len(groups) <= 1 or len(secrets) > 1:
        return []
    uptime_ms = min(each.sampled_ms - each.started_ms for each in known.values())
    listed = " and ".join(f"({', '.join(names)})" for names in groups.values())
    return [
        Problem(
            name=ROOT_KEYS_DIFFER,
            severity=Severity.WARNING,
            is_confirmed=uptime_ms >= ROOT_KEY_ROTATION_S * 1000,
            summary="The nodes have different root keys",
            description=f"Each of these groups of nodes accepts only its own root key: {listed}.",
            node="",
            since_ms=max(each.started_ms for each in known.values()),
            runbook=RUNBOOKS[ROOT_KEYS_DIFFER],
        )
    ]


def _number_problem(conflict: NumberConflict) -> Problem:
    node, number = conflict.node, conflict.device.number
    own, other = (
        " and ".join(classes) or "unlisted classes"
        for classes in (conflict.device.storage_classes, conflict.other_classes)
    )
    return Problem(
        name="RucketDeviceNumbersDiffer",
        severity=Severity.WARNING,
        is_confirmed=True,
        summary=f"Device {number} of node {node} has other storage classes than on other nodes",
        description=f"Device {number} stores {own} on {node}, but {other} on "
        f"{', '.join(conflict.other_nodes)}. Replicas therefore reach devices of the wrong class, "
        f"where they stay readable. On {node}, add an empty directory with the same "
        f"storage_classes as a new device, and drain device {number}.",
        node=node,
        since_ms=None,
        runbook=_RENUMBERING,
    )


def _node_down(node: str, since_ms: int | None) -> Problem:
    return Problem(
        name=NODE_DOWN,
        severity=Severity.WARNING,
        is_confirmed=True,
        summary=f"Node {node} is down",
        description="The node is not responding, so it could not be checked for other problems.",
        node=node,
        since_ms=since_ms,
        runbook=RUNBOOKS[NODE_DOWN],
    )


def _no_status(node: str, status: NodeStatus) -> Problem:
    """Describes a node whose status is missing, which is normal just after the node starts."""
    if status.age_ms is None:
        period = "since it started"
    else:
        period = f"for {describe_duration(status.age_ms / 1000)}"
    return Problem(
        name=PROCESS_MISSING,
        severity=Severity.CRITICAL,
        is_confirmed=status.age_ms is not None,
        summary=f"Node {node} is not reporting its status",
        description=f"The node has not updated its status {period}. Either its maintenance "
        "process is not running, or its data directory does not accept writes.",
        node=node,
        since_ms=status.sampled_ms or None,
        runbook=RUNBOOKS[PROCESS_MISSING],
    )
