"""Orders a region's problems, so that each cause comes first and is followed by its symptoms."""

from __future__ import annotations

import enum
from typing import TYPE_CHECKING, Final, NamedTuple

import msgspec

from rucket.ports.monitoring import Severity

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from rucket.ports.monitoring import Problem

IN_MAINTENANCE: Final = "RucketNodeInMaintenance"
REGION_AWAY: Final = "RucketRegionAway"
PLANNED: Final = (IN_MAINTENANCE, REGION_AWAY)
"""The notices of an outage that an operator has announced."""


class _Scope(enum.Enum):
    """The field in which a cause and its symptom must not differ, if both have a value."""

    ANY = ""
    NODE = "node"
    REGION = "region"
    JOB = "job"


class _Link(NamedTuple):
    """Each cause explains each symptom. A name lacks the prefix, and a hold is named by its reason.

    Attributes:
        job: the start of the name that the cause's job must have.
    """

    causes: str
    scope: _Scope
    symptoms: str
    job: str = ""


_LESS_REDUNDANCY: Final = (
    "ReplicasMissing RedundancyExhausted FragmentsUnfit GarbageOld node-unavailable "
    "placement-unsettled repair-unfinished device-blocked "
)
_PEER_MISSING: Final = "NodeOutOfReach VoterOutOfReach NodeBehind NodeSlow NodeNotReady "
_NO_SERVICE: Final = (
    "QuorumOutOfReach RegionUnreachable RegionBlocksChanges RegionBehind LifecycleWaiting "
    "BackupFailing BackupOverdue failing no-quorum database-unconfirmed "
)
_NO_REPLICATION: Final = (
    "RegionBlocksChanges RegionBehind RegionComparisonOverdue LifecycleWaiting region-unavailable "
    "region-behind regions-uncompared "
)
_FAILING_WORK: Final = "InternalErrors CheckpointsFail BackupFailing DiskSlow failing low-space "
_BAD_DEVICE: Final = "DeviceFailed DeviceHanging"

_LINKS: Final = (
    _Link("DatabaseUnavailable", _Scope.ANY, "LeaderMissing DatabaseConnectionsExhausted"),
    _Link(
        "DatabaseUnavailable LeaderMissing",
        _Scope.ANY,
        "NodeDown " + _PEER_MISSING + _NO_SERVICE + _LESS_REDUNDANCY + _NO_REPLICATION,
    ),
    _Link("ClockJumped", _Scope.NODE, "NodeClockWrong"),
    _Link("ClockJumped NodeClockWrong", _Scope.NODE, "LogAhead CertificateExpired"),
    _Link("ClockJumped NodeClockWrong", _Scope.ANY, "RegionClockWrong"),
    _Link("CertificateExpired", _Scope.ANY, "DatabaseUnavailable"),
    _Link("QuorumOutOfReach", _Scope.NODE, _PEER_MISSING + _NO_SERVICE),
    _Link("NodeDown NodeInMaintenance NodeOutOfReach", _Scope.NODE, _PEER_MISSING),
    _Link(
        "NodeDown NodeInMaintenance NodeOutOfReach",
        _Scope.ANY,
        "node-unavailable placement-unsettled repair-unfinished RedundancyExhausted",
    ),
    _Link(_BAD_DEVICE, _Scope.NODE, _FAILING_WORK + "DamageFound NodeSlow RequestsShed"),
    _Link(_BAD_DEVICE, _Scope.ANY, _LESS_REDUNDANCY + "BlobsLost RegionDataLost RegionsDiffer"),
    _Link("DeviceFull", _Scope.NODE, "DataDirectoryFull DeviceNearlyFull OutageFillsDevice"),
    _Link("DeviceFull DataDirectoryFull", _Scope.NODE, _FAILING_WORK + _LESS_REDUNDANCY),
    _Link("JobPaused", _Scope.JOB, "paused"),
    _Link("JobPaused", _Scope.ANY, _NO_REPLICATION + "RegionCatchingUp", "region-replication"),
    _Link("JobPaused", _Scope.ANY, "RegionDataLost", "region-refetch"),
    _Link("JobPaused", _Scope.ANY, "ReplicasMissing repair-unfinished", "repair"),
    _Link("NodeDown NodeInMaintenance NodeOutOfReach", _Scope.NODE, _LESS_REDUNDANCY),
    _Link("ReplicasMissing", _Scope.NODE, "ReplicasMissing RedundancyExhausted"),
    _Link("BackupFailing", _Scope.JOB, "BackupOverdue failing"),
    _Link("RegionOutdated", _Scope.REGION, "RegionRefusesChanges RegionUnreachable"),
    _Link("RegionNotJoined", _Scope.ANY, _NO_REPLICATION + "RegionCatchingUp not-joined"),
    _Link("RegionUnreachable RegionRefusesChanges RegionAway", _Scope.REGION, _NO_REPLICATION),
    _Link("RegionUnreachable RegionRefusesChanges", _Scope.REGION, "OutageFillsDevice"),
    _Link("RegionCatchingUp", _Scope.ANY, "catching-up LifecycleWaiting"),
    _Link("RegionBlocksChanges", _Scope.REGION, "RegionClockWrong RegionBehind region-behind"),
)
"""If several problems explain a symptom, the first link wins."""


class Diagnosis(NamedTuple):
    """The problems and the notices. In both, each cause is followed by its symptoms."""

    problems: tuple[Problem, ...]
    notices: tuple[Problem, ...]


def diagnose(found: Sequence[Problem]) -> Diagnosis:
    """Folds the symptoms under their causes, and puts the most severe cause first.

    A warning that only planned work explains becomes a notice. Summaries must be unique.
    """
    causes = {each.summary: each.cause for each in found if each.cause}
    faults = [each for each in found if each.severity is not Severity.NOTICE]
    _link(causes, faults, found)
    mild = [each for each in found if each.severity is not Severity.CRITICAL]
    _link(causes, [each for each in found if each.name in PLANNED], mild)
    groups: dict[str, list[Problem]] = {each.summary: [] for each in found}
    for problem in sorted(found, key=_urgency):
        groups[_root(causes, problem.summary)].append(problem)
    roots = sorted(
        (each for each in found if each.summary not in causes),
        key=lambda each: (min(map(_severity, groups[each.summary])), _depth(each), _urgency(each)),
    )
    problems: list[Problem] = []
    notices: list[Problem] = []
    for root in roots:
        is_notice = root.severity is Severity.NOTICE
        listed = notices if is_notice else problems
        listed.append(root)
        for symptom in groups[root.summary]:
            if symptom is not root and (is_notice or symptom.severity is not Severity.NOTICE):
                severity = Severity.NOTICE if is_notice else symptom.severity
                listed.append(
                    msgspec.structs.replace(symptom, cause=root.summary, severity=severity)
                )
    return Diagnosis(tuple(problems), tuple(notices))


def _link(causes: dict[str, str], candidates: Iterable[Problem], found: Sequence[Problem]) -> None:
    """Adds the cause of each problem that a candidate explains, unless that would form a cycle."""
    candidates = sorted(candidates, key=_urgency)
    for link in _LINKS:
        cause_kinds, symptom_kinds = link.causes.split(), link.symptoms.split()
        for cause in candidates:
            if _kind(cause) not in cause_kinds or not cause.job.startswith(link.job):
                continue
            for symptom in found:
                if (
                    symptom.summary not in causes
                    and _kind(symptom) in symptom_kinds
                    and _is_in_scope(link.scope, cause, symptom)
                    and _root(causes, cause.summary) != symptom.summary
                ):
                    causes[symptom.summary] = cause.summary


def _is_in_scope(scope: _Scope, cause: Problem, symptom: Problem) -> bool:
    return scope is _Scope.ANY or getattr(symptom, scope.value) in ("", getattr(cause, scope.value))


def _kind(problem: Problem) -> str:
    return problem.hold or problem.name.removeprefix("Rucket")


def _root(causes: dict[str, str], summary: str) -> str:
    while summary in causes:
        summary = causes[summary]
    return summary


def _depth(problem: Problem) -> int:
    """Ranks the known causes by their links, before all problems that explain nothing."""
    kind = _kind(problem)
    return next((i for i, it in enumerate(_LINKS) if kind in it.causes.split()), len(_LINKS))


def _severity(problem: Problem) -> int:
    return list(Severity).index(problem.severity)


def _urgency(problem: Problem) -> tuple[int, int, str]:
    """Among equals, the newest problem comes first, because it explains what has just changed."""
    return _severity(problem), -(problem.since_ms or 2**63), problem.summary
