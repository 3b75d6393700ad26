"""Combines the problems that the nodes of a region report into a single list."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.device_numbers import number_conflicts
from rucket.model.jobs.holds import HoldReason
from rucket.observe.problems.metric_conditions import RESTORING_JOBS
from rucket.observe.problems.problem_rules import (
    DATABASE_UNAVAILABLE,
    DEVICE_FAILED,
    DEVICE_HANGING,
    JOB_PAUSED,
    LEADER_MISSING,
    NODE_DOWN,
    NODE_NOT_READY,
    NODE_UNREACHABLE,
    PROCESS_MISSING,
    REPLICAS_MISSING,
    ROOT_KEY_ROTATION_S,
    ROOT_KEYS_DIFFER,
    VOTER_UNREACHABLE,
)
from rucket.observe.problems.problem_watch import current_problem, describe_duration
from rucket.observe.problems.runbooks import RUNBOOKS
from rucket.observe.problems.steps import filled
from rucket.ports.cluster import UNREACHABLE
from rucket.ports.monitoring import Problem, Runbook, Severity
from rucket.service.admin.device_administration import UNRESPONSIVE
from rucket.service.admin.problem_causes import IN_MAINTENANCE

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence

    from rucket.model.device_numbers import NumberConflict
    from rucket.model.records import ClusterNode
    from rucket.ports.cluster import ClusterView
    from rucket.ports.monitoring import NodeStatus

STATUS_AGE_MS_MAX: Final = 60_000
"""The age at which a status becomes stale. Nodes measure their status every 10 seconds."""

_STATUS_LATE_MS: Final = 25_000
"""A node that has missed two samples may be unable to report a hung data directory."""

_WORKING_DEVICE_STATES: Final = frozenset({"ok", "draining", "drained"})
_MAINTENANCE: Final = Runbook(
    (
        "Do not stop another node until this node is back.",
        "When the node is running again, run `rucket cluster maintenance NODE --end`.",
    ),
    "docs/guides/cluster.md#when-a-node-stays-down",
)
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
    now_ms: int = 0,
) -> list[Problem]:
    """Returns the problems and notices of all nodes. Several nodes may report the same problem.

    Args:
        statuses: The reported statuses, by node name. Nodes that did not respond are omitted.
        rows: The rows of the cluster's current nodes.
    """
    fresh = [each for each in statuses.values() if is_fresh(each)]
    reported = [problem for status in fresh for problem in (*status.problems, *status.notices)]
    if sum(each.name == LEADER_MISSING for each in reported) < len(fresh):
        reported = [each for each in reported if each.name != LEADER_MISSING]
    else:  # The steps for a missing voter need a quorum.
        reported = [each for each in reported if each.name != VOTER_UNREACHABLE]
    windows = {it.name: it.maintenance_until_ms for it in rows if it.maintenance_until_ms > now_ms}
    for node in nodes:
        if node not in statuses:
            same = [each for each in reported if (each.name, each.node) == (NODE_UNREACHABLE, node)]
            reported = [each for each in reported if each not in same]
            since_ms = min((each.since_ms for each in same if each.since_ms), default=None)
            if node in windows:
                reported.append(_in_maintenance(node, since_ms, windows[node] - now_ms))
            else:
                reported.append(_node_down(node, since_ms))
        elif is_fresh(status := statuses[node]):
            reported += _unsampled_problems(node, status)
        else:
            reported.append(_no_status(node, status))
    if any(each.missing_blobs for each in fresh):
        reported.append(current_problem(REPLICAS_MISSING, {}))
    return [*reported, *_root_key_problems(statuses), *map(_number_problem, number_conflicts(rows))]


def with_cluster_problems(
    problems: Sequence[Problem], local_node: str, view: ClusterView | None
) -> list[Problem]:
    """Adds what the local node currently knows about its cluster, and has not sampled yet."""
    database = None if view is None else view.database
    if database is not None and (error := database.read_error or database.commit_error):
        labels = {"operation": "read" if database.read_error else "commit"}
        detail = f"The error is: {error}"
        outage = current_problem(DATABASE_UNAVAILABLE, labels, here=local_node, detail=detail)
        return [*(each for each in problems if each.name != LEADER_MISSING), outage]
    down = [each for each in problems if each.name in (NODE_DOWN, IN_MAINTENANCE)]
    found = [*problems]
    if view is not None:
        found += (
            current_problem(NODE_UNREACHABLE, {"node": member.name}, here=local_node)
            for member in view.members
            if member.role == UNREACHABLE and all(each.node != member.name for each in down)
        )
    if has_quorum(view):
        return found
    describe = partial(current_problem, here=local_node, has_database=database is not None)
    if not down or (view is not None and view.leader and not view.is_ready):
        return [*found, describe(NODE_NOT_READY, {})]
    sampled = next((each for each in problems if each.name == LEADER_MISSING), None)
    names = ", ".join(sorted(each.node for each in down))
    subject = f"node {names} is" if len(down) == 1 else f"the nodes {names} are"
    cause = msgspec.structs.replace(
        sampled or describe(LEADER_MISSING, {}),
        summary=f"The cluster has no leader, because {subject} down",
    )
    # The steps for a single node that is down need a quorum.
    return [
        cause,
        *(
            msgspec.structs.replace(each, runbook=cause.runbook) if each in down else each
            for each in found
            if each.name != LEADER_MISSING
        ),
    ]


def with_paused_jobs(problems: Sequence[Problem], paused: Collection[str]) -> list[Problem]:
    """Applies the pauses and resumptions that the nodes have not sampled yet."""
    current = [
        each
        for each in problems
        if each.job in paused or not (each.name == JOB_PAUSED or each.hold == HoldReason.PAUSED)
    ]
    jobs = (name.value for name in RESTORING_JOBS if name in paused)
    return [*current, *(current_problem(JOB_PAUSED, {"job": name}) for name in jobs)]


def has_quorum(view: ClusterView | None) -> bool:
    """Returns whether the node with this view of its cluster can serve requests."""
    if view is None:
        return False
    voters = [each for each in view.members if each.is_voter]
    unreachable_count = sum(each.role == UNREACHABLE for each in voters)
    return view.is_ready and bool(view.leader) and 2 * unreachable_count < max(1, len(voters))


def unique(problems: Iterable[Problem]) -> list[Problem]:
    """Returns each problem once, as the node that has seen it longest reports it."""
    found: dict[str, Problem] = {}
    for problem in sorted(problems, key=lambda it: (it.since_ms is None, it.since_ms)):
        first = found.setdefault(problem.summary, problem)
        if first.severity is Severity.NOTICE and problem.severity is not Severity.NOTICE:
            found[problem.summary] = problem
    return list(found.values())


def rebuilding(node: str) -> Problem:
    """Describes a node that lacks some of its replicas or fragments."""
    summary = f"Node {node} is rebuilding missing replicas or fragments"
    return msgspec.structs.replace(
        current_problem(REPLICAS_MISSING, {"node": node}), summary=summary
    )


def _unsampled_problems(node: str, status: NodeStatus) -> Iterator[Problem]:
    """Yields the problems that a status shows, although no rule has reported them."""
    if not any(each.name in (DEVICE_FAILED, DEVICE_HANGING) for each in status.problems):
        for device in status.devices:
            if device.state not in _WORKING_DEVICE_STATES:
                name = DEVICE_HANGING if device.state == UNRESPONSIVE else DEVICE_FAILED
                labels = {"device": device.path, "path": device.path, "state": device.state}
                yield current_problem(name, labels, here=node)
    if (status.age_ms or 0) > _STATUS_LATE_MS:
        yield msgspec.structs.replace(_no_status(node, status), is_confirmed=False)
    if status.repair is not None:
        yield rebuilding(node)


def _root_key_problems(statuses: Mapping[str, NodeStatus]) -> list[Problem]:
    """Reports different root keys. They are only a notice during a rolling restart."""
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
    is_confirmed = uptime_ms >= ROOT_KEY_ROTATION_S * 1000
    return [
        Problem(
            name=ROOT_KEYS_DIFFER,
            severity=Severity.WARNING if is_confirmed else Severity.NOTICE,
            is_confirmed=is_confirmed,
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
        runbook=filled(RUNBOOKS[NODE_DOWN], {"node": node}),
    )


def _in_maintenance(node: str, since_ms: int | None, remaining_ms: int) -> Problem:
    return Problem(
        name=IN_MAINTENANCE,
        severity=Severity.NOTICE,
        is_confirmed=True,
        summary=f"Node {node} is down for maintenance",
        description=f"The maintenance window ends in {describe_duration(remaining_ms / 1000)}. "
        "Until the node is back, the cluster tolerates fewer failures.",
        node=node,
        since_ms=since_ms,
        runbook=filled(_MAINTENANCE, {"node": node}),
    )


def _no_status(node: str, status: NodeStatus) -> Problem:
    """Describes a node whose status is missing, which is normal just after the node starts."""
    if status.age_ms is None:
        period = "since it started"
    else:
        period = f"for {describe_duration(status.age_ms / 1000)}"
    return Problem(
        name=PROCESS_MISSING,
        severity=Severity.NOTICE if status.age_ms is None else Severity.CRITICAL,
        is_confirmed=status.age_ms is not None,
        summary=f"Node {node} is not reporting its status",
        description=f"The node has not updated its status {period}. Either its maintenance "
        "process is not running, or its data directory does not accept writes.",
        node=node,
        since_ms=status.sampled_ms or None,
        runbook=RUNBOOKS[PROCESS_MISSING],
    )
