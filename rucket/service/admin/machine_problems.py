"""Describes the problems of one machine by the paths of its disks, instead of by its nodes."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec

from rucket.observe.problems.problem_rules import (
    LEADER_MISSING,
    NODE_DOWN,
    NODE_NOT_READY,
    NODE_UNREACHABLE,
    PROCESS_MISSING,
    VOTER_UNREACHABLE,
)
from rucket.observe.problems.runbooks import MACHINE_RUNBOOKS
from rucket.ports.machine import DiskStatus
from rucket.ports.monitoring import Problem, Severity
from rucket.service.admin.problems import rebuilding

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.ports.machine import MachineDisk

_FAILED: Final = "RucketDeviceFailed"
_FULL: Final = "RucketDeviceFull"
_KINDS: Final = {
    DiskStatus.FAILED: (_FAILED, Severity.WARNING, "is not in use"),
    DiskStatus.FULL: (_FULL, Severity.CRITICAL, "is full"),
    DiskStatus.SHARED: ("RucketDevicesUnprotected", Severity.WARNING, "is not a separate disk"),
}
_CONSEQUENCES: Final = frozenset(
    {NODE_DOWN, NODE_NOT_READY, NODE_UNREACHABLE, PROCESS_MISSING, VOTER_UNREACHABLE}
)
"""The problems of a node that follow from a failed or full disk with its metadata."""


def with_disk_problems(
    problems: Sequence[Problem], all_disks: Sequence[MachineDisk]
) -> list[Problem]:
    """Adds a problem for each bad disk, and removes the problems that only repeat it."""
    disks = [each for each in all_disks if each.state in _KINDS]
    stopped = {it.node for it in disks if it.has_metadata and it.state is not DiskStatus.SHARED}
    added = list(map(_problem_of, disks))
    repeated = {(each.name, each.node) for each in added}
    cause = next((each.summary for each in added if each.name == _FAILED), "") if stopped else ""
    others = [
        _for_machine(each, cause)
        for each in problems
        if (each.name, each.node) not in repeated
        and not (each.node in stopped and each.name in _CONSEQUENCES)
    ]
    refilling = (rebuilding(it.node) for it in all_disks if it.state is DiskStatus.REBUILDING)
    return [*added, *others, *refilling]


def _problem_of(disk: MachineDisk) -> Problem:
    name, severity, predicate = _KINDS[disk.state]
    return Problem(
        name=name,
        severity=severity,
        is_confirmed=True,
        summary=f"Disk {disk.path} {predicate}",
        description=disk.reason,
        node=disk.node,
        since_ms=None,
        runbook=MACHINE_RUNBOOKS[name],
    )


def _for_machine(problem: Problem, failed_disk: str) -> Problem:
    """Gives a problem the steps for a machine. A failed disk explains a missing leader."""
    if problem.name not in (LEADER_MISSING, _FAILED, _FULL):
        return problem
    cause = failed_disk if problem.name == LEADER_MISSING else ""
    return msgspec.structs.replace(problem, runbook=MACHINE_RUNBOOKS[problem.name], cause=cause)
