"""Judges the canary's metrics, with limits that follow its alerts."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket_platform.stacks.health.finding import Finding, Verdict, format_age

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket_platform.stacks.health.metrics import Metrics

_FAILING_S_MAX: Final = 30
_STALLED_S_MAX: Final = 60
_UNCHECKED_S_MAX: Final = 300
_ADVICE: Final = "See the canary's log, and docs/guides/canary.md."


def canary_finding(metrics: Metrics, region: str) -> Finding:
    """Report what the canary has found in a region, and in the replication from that region."""
    subject = f"canary in {region}"
    unchecked_s = metrics.largest("rucket_canary_unchecked_seconds", region=region)
    if unchecked_s is None:
        reason = next(iter(metrics.failures), "it does not watch this region").rstrip(".")
        return Finding(subject, Verdict.UNKNOWN, f"The canary has no results: {reason}.")
    if problems := list(_problems(metrics, region)):
        return Finding(subject, Verdict.PROBLEM, " ".join([*problems, _ADVICE]))
    if unchecked_s > _UNCHECKED_S_MAX:
        text = f"Some objects have not been checked for {format_age(unchecked_s)}. {_ADVICE}"
        return Finding(subject, Verdict.UNKNOWN, text)
    failing = metrics.select("rucket_canary_failing_seconds", region=region)
    if checks := [sample.labels["check"] for sample in failing if sample.value]:
        text = f"These checks have just begun to fail: {', '.join(checks)}."
        return Finding(subject, Verdict.PENDING, text)
    passed = {"region": region, "check": "integrity", "result": "passed"}
    if not metrics.largest("rucket_canary_checks_total", **passed):
        return Finding(subject, Verdict.PENDING, "The first checks have not finished.")
    text = f"No object is damaged. The oldest result is {format_age(unchecked_s)} old."
    findings = metrics.select("rucket_canary_findings_total", region=region)
    if count := sum(sample.value for sample in findings):
        text += f" Earlier findings that have recovered or were acknowledged: {count:.0f}."
    if not failing:
        text += " The canary's release does not report whether its requests are failing."
    return Finding(subject, Verdict.OK, text)


def _problems(metrics: Metrics, region: str) -> Iterator[str]:
    damaged = metrics.select("rucket_canary_damaged_objects", region=region)
    if counts := [f"{one.value:.0f} {one.labels['kind']}" for one in damaged if one.value]:
        yield f"Damaged objects: {', '.join(counts)}."
    for sample in metrics.select("rucket_canary_failing_seconds", region=region):
        if sample.labels["check"] != "integrity" and sample.value > _FAILING_S_MAX:
            yield f"The {sample.labels['check']} check has failed for {format_age(sample.value)}."
    for sample in metrics.select("rucket_canary_replication_pending_seconds", region=region):
        if sample.value > _STALLED_S_MAX:
            destination = sample.labels["destination"]
            yield f"A change has been missing in {destination} for {format_age(sample.value)}."
