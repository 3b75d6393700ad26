"""Evaluates the problem rules against a node's metrics, and tracks how long each problem lasts."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec

from rucket.observe.problems.conditions import CounterState, EvaluationContext
from rucket.observe.problems.problem_rules import (
    DATABASE_METRIC,
    DATABASE_UNAVAILABLE,
    LEADER_MISSING,
    NODE_NOT_READY,
    RULES,
)
from rucket.observe.problems.runbooks import DATABASE_RUNBOOKS, RUNBOOKS
from rucket.ports.monitoring import Problem

if TYPE_CHECKING:
    from collections import deque

    from rucket.observe.problems.readings import Readings, Series

PROBLEMS_PER_RULE_MAX: Final = 20
_EFFECTS_OF_DATABASE_OUTAGE: Final = (LEADER_MISSING, NODE_NOT_READY)
_MS_PER_S: Final = 1000
_UNITS: Final = (("days", 86400), ("hours", 3600), ("minutes", 60))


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

    def __init__(self, node: str, scrub_cycle_s: float, memory: MonitorState) -> None:
        self._node = node
        self._scrub_cycle_s = scrub_cycle_s
        self._memory = memory
        self._trends: dict[str, deque[tuple[int, float]]] = {}

    def evaluate(
        self, readings: Readings, now_ms: int, database_error: str = ""
    ) -> tuple[Problem, ...]:
        """Returns the current problems, including those that are not confirmed yet.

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
        problems: dict[str, Problem] = {}
        for rule in RULES:
            if (rule.is_leader_only and is_follower) or rule.name in hidden:
                continue
            is_quoted = rule.name == DATABASE_UNAVAILABLE and database_error
            quote = f" The error is: {database_error}" if is_quoted else ""
            for series in list(rule.condition.find(context))[:PROBLEMS_PER_RULE_MAX]:
                fields = self._fields(series)
                summary = rule.summary.format_map(fields)
                since_ms = min(now_ms, memory.since_ms.get(summary, now_ms))
                problems[summary] = Problem(
                    name=rule.name,
                    severity=rule.severity,
                    is_confirmed=now_ms - since_ms >= rule.hold_s * _MS_PER_S,
                    summary=summary,
                    description=rule.description.format_map(fields) + quote,
                    node=self._node if "{here}" in rule.summary else fields.get("node", ""),
                    since_ms=since_ms,
                    runbook=runbooks[rule.name],
                )
        memory.since_ms = {key: each.since_ms or 0 for key, each in problems.items()}
        return tuple(problems.values())

    def _fields(self, series: Series) -> dict[str, str]:
        return {
            **series.labels,
            "here": self._node,
            "count": f"{series.value:,.0f}",
            "percent": f"{series.value:.1%}",
            "duration": describe_duration(abs(series.value)),
        }


def describe_duration(seconds: float) -> str:
    """Formats a duration, using the largest unit that gives a value of at least 2."""
    for unit, size_s in _UNITS:
        if seconds >= 2 * size_s:
            return f"{seconds / size_s:.0f} {unit}"
    return f"{seconds:.1f} seconds"
