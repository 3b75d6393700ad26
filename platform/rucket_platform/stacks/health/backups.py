"""Judges the age of a region's scheduled backup."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from rucket_platform.errors import AdminApiError, ServerUnreachable
from rucket_platform.provider.engine.stack_state import plaintext
from rucket_platform.stacks.health.finding import Finding, Verdict, format_age
from rucket_platform.stacks.health.jobs import job_problem
from rucket_platform.stacks.recovery_secrets import restore_settings
from rucket_platform.topology.backups import BACKUP

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from rucket_platform.clients.admin import AdminClient
    from rucket_platform.stacks.health.metrics import Metrics
    from rucket_platform.stacks.region_admin import PodAdmin

_INTERVALS_MAX: Final = 2
_ADVICE: Final = "See `rucket admin job list`."


def regions_with_backups(resources: Sequence[Mapping[str, Any]]) -> set[str]:
    """Return the names of the regions whose nodes were deployed with a scheduled backup."""
    states = (plaintext(one.get("outputs") or {}) for one in resources if not one.get("delete"))
    nodes = (state for state in states if {"region", "metrics"} <= state.keys())
    return {state["region"] for state in nodes if BACKUP in restore_settings(state)}


def backup_finding(
    region: str, admin: AdminClient | PodAdmin, metrics: Metrics, now_s: float
) -> Finding:
    """Report the age of the newest complete backup. It is overdue after two intervals."""
    subject = f"backup of {region}"
    try:
        problem = job_problem(admin.jobs(), BACKUP)
    except (AdminApiError, ServerUnreachable) as error:
        return Finding(subject, Verdict.UNKNOWN, f"The region did not respond: {error}")
    # Only a node that has been the leader knows the time. All other nodes report 0.
    completed_s = metrics.largest("rucket_backup_last_completed_timestamp_seconds")
    interval_s = metrics.largest("rucket_backup_interval_seconds")
    if completed_s is None or interval_s is None or (not completed_s and metrics.failures):
        reason = next(iter(metrics.failures), "no node reports it").rstrip(".")
        text = f"The age is unknown: {reason}. {problem}".strip()
        return Finding(subject, Verdict.PROBLEM if problem else Verdict.UNKNOWN, text)
    if not completed_s:
        text = f"The region reports no complete backup. {problem or _ADVICE}"
        return Finding(subject, Verdict.PROBLEM, text)
    age_s = max(0.0, now_s - completed_s)
    text = f"The newest backup is {format_age(age_s)} old"
    if age_s > _INTERVALS_MAX * interval_s:
        text += f", but one is due every {format_age(interval_s)}. {problem or _ADVICE}"
        return Finding(subject, Verdict.PROBLEM, text)
    return Finding(
        subject, Verdict.PROBLEM if problem else Verdict.OK, f"{text}. {problem}".strip()
    )
