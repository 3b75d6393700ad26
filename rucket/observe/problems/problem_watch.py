"""Evaluates the problem rules against a node's metrics, and tracks how long each problem lasts."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.jobs.holds import HoldReason
from rucket.model.stack_names import NO_STACK
from rucket.observe.problems.conditions import CounterState, EvaluationContext
from rucket.observe.problems.problem_rules import (
    DATABASE_METRIC,
    DATABASE_UNAVAILABLE,
    JOB_HELD,
    LEADER_MISSING,
    NODE_NOT_READY,
    RULES,
)
from rucket.observe.problems.readings import Series
from rucket.observe.problems.runbooks import DATABASE_RUNBOOKS, RUNBOOKS
from rucket.observe.problems.steps import filled
from rucket.ports.monitoring import Problem, Severity

if TYPE_CHECKING:
    from collections import deque
    from collections.abc import Mapping

    from rucket.model.stack_names import StackNames
    from rucket.observe.problems.problem_rules import Rule
    from rucket.observe.problems.readings import Readings
    from rucket.ports.monitoring import Runbook

PROBLEMS_PER_RULE_MAX: Final = 20
_EFFECTS_OF_DATABASE_OUTAGE: Final = (LEADER_MISSING, NODE_NOT_READY)
_MS_PER_S: Final = 1000
_UNITS: Final = (("days", 86400), ("hours", 3600), ("minutes", 60), ("seconds", 1))


class MonitorState(msgspec.Struct):
    """The state that outlives a restart of the maintenance process.

    Attributes:
        started_ms: when the server started.
        since_ms: when each current problem was first seen, keyed by the problem's summary.
    """

    started_ms: int
    counters: dict[str, CounterState] = {}
    since_ms: dict[str, int] = {}


class ProblemMonitor:
    """Detects problems on a node. State that must survive a restart is recorded in `memory`."""

    def __init__(
        self, node: str, scrub_cycle_s: float, memory: MonitorState, names: StackNames = NO_STACK
    ) -> None:
        self._names = names
        self._node = node
        self._scrub_cycle_s = scrub_cycle_s
        self._memory = memory
        self._trends: dict[str, deque[tuple[int, float]]] = {}

    def evaluate(
        self, readings: Readings, now_ms: int, database_error: str = ""
    ) -> tuple[Problem, ...]:
        """Returns the current problems, including the notices and the unconfirmed problems.

        Args:
            database_error: the current error of the metadata database, which no metric can carry.
        """
        memory = self._memory
        uptime_s = (now_ms - memory.started_ms) / _MS_PER_S
        context = EvaluationContext(
            readings, now_ms, uptime_s, self._scrub_cycle_s, memory.counters, self._trends
        )
        is_follower = any(not each.value for each in readings.series("rucket_cluster_is_leader"))
        database = readings.series(DATABASE_METRIC)
        runbooks = RUNBOOKS | DATABASE_RUNBOOKS if database else RUNBOOKS
        hidden = () if all(each.value for each in database) else _EFFECTS_OF_DATABASE_OUTAGE
        devices = readings.series("rucket_storage_device_free_bytes")
        paths = {each.labels["device"]: each.labels["path"] for each in devices}
        problems: dict[str, Problem] = {}
        for rule in RULES:
            if (rule.is_leader_only and is_follower) or rule.name in hidden:
                continue
            is_quoted = rule.name == DATABASE_UNAVAILABLE and database_error
            quote = f"The error is: {database_error}" if is_quoted else ""
            for series in list(rule.condition.find(context))[:PROBLEMS_PER_RULE_MAX]:
                labels = dict(series.labels)
                if "device" in labels:  # Operators know a device by its path.
                    labels["device"] = paths.get(labels["device"], labels["device"])
                problem = _describe(
                    rule, Series(labels, series.value), self._node, self._names, runbooks, quote
                )
                since_ms = min(now_ms, memory.since_ms.get(problem.summary, now_ms))
                # An operator who pauses a job knows about it, until the alert fires.
                notice_s = rule.hold_s if problem.hold == HoldReason.PAUSED else rule.notice_s
                is_notice = now_ms - since_ms < notice_s * _MS_PER_S
                problems[problem.summary] = msgspec.structs.replace(
                    problem,
                    severity=Severity.NOTICE if is_notice else rule.severity,
                    is_confirmed=now_ms - since_ms >= rule.hold_s * _MS_PER_S,
                    since_ms=since_ms,
                )
        memory.since_ms = {key: each.since_ms or 0 for key, each in problems.items()}
        return tuple(problems.values())


def current_problem(
    name: str,
    labels: Mapping[str, str],
    value: float = 1,
    *,
    here: str = "",
    names: StackNames = NO_STACK,
    has_database: bool = False,
    detail: str = "",
) -> Problem:
    """Describes a rule's problem that was found without a sample, so its age is unknown."""
    rule = next(each for each in RULES if each.name == name)
    runbooks = RUNBOOKS | DATABASE_RUNBOOKS if has_database else RUNBOOKS
    return _describe(rule, Series(labels, value), here, names, runbooks, detail)


def _describe(
    rule: Rule,
    series: Series,
    here: str,
    names: StackNames,
    runbooks: Mapping[str, Runbook],
    detail: str,
) -> Problem:
    labels, region = series.labels, series.labels.get("region", "")
    fields = {
        **labels,
        "here": here,
        "region": names.region(region),
        "count": f"{series.value:,.0f}",
        "percent": f"{series.value:.1%}",
        "duration": describe_duration(abs(series.value)),
    }
    node = here if "{here}" in rule.summary else labels.get("node", "")
    return Problem(
        name=rule.name,
        severity=rule.severity,
        is_confirmed=not rule.hold_s,
        summary=rule.summary.format_map(fields),
        description=f"{rule.description.format_map(fields)} {detail}".rstrip(),
        node=node,
        since_ms=None,
        runbook=filled(runbooks[rule.name], {**labels, "node": node}),
        region=region,
        job=labels.get("job", ""),
        hold=labels["reason"] if rule.name == JOB_HELD else "",
    )


def describe_duration(seconds: float) -> str:
    """Formats a duration, using the largest unit that gives a value of at least 2."""
    for unit, size_s in _UNITS:
        if seconds >= 2 * size_s:
            return f"{seconds / size_s:.0f} {unit}"
    return f"{seconds * _MS_PER_S:.0f} ms"
