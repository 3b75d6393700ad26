"""Judges the backlog of a bucket's copies and of its other replication targets."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from rucket_platform.errors import AdminApiError, ServerUnreachable
from rucket_platform.stacks.health.finding import Finding, Verdict, format_age
from rucket_platform.stacks.health.jobs import job_problem

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket_platform.clients.admin import AdminClient
    from rucket_platform.stacks.declared_buckets import DeclaredBucket
    from rucket_platform.stacks.health.metrics import Metrics
    from rucket_platform.stacks.region_admin import PodAdmin

_JOB: Final = "bucket-replication"
_LAG_S_MAX: Final = 900
_LOCAL: Final = "local"


def copy_findings(
    region: str, bucket: DeclaredBucket, admin: AdminClient | PodAdmin, metrics: Metrics
) -> list[Finding]:
    """Report how far each target of a bucket is behind the region."""
    subject = f"copy of {bucket.name} from {region}"
    try:
        jobs = admin.jobs()
        targets = admin.bucket_replication(bucket.name)["targets"]
    except (AdminApiError, ServerUnreachable) as error:
        return [Finding(subject, Verdict.UNKNOWN, f"The backlog is unknown: {error}")]
    names = {link.target: link.destination for link in bucket.links}
    findings = [
        Finding(
            f"{subject} to {names.pop(target['target'], target['target'] or _LOCAL)}",
            *_judge(bucket.name, target, jobs, metrics),
        )
        for target in targets
    ]
    text = "The bucket has lost its replication rule. Deploy the stack again to restore the rule."
    findings += [Finding(f"{subject} to {name}", Verdict.PROBLEM, text) for name in names.values()]
    return findings or [Finding(subject, Verdict.PROBLEM, text)]


def _judge(
    bucket: str, target: Mapping[str, Any], jobs: Mapping[str, Any], metrics: Metrics
) -> tuple[Verdict, str]:
    name = target["target"] or _LOCAL
    problem = job_problem(jobs, _JOB, target["target"] or "this server")
    if failures := target["failures"]:
        problem += (
            f" The target has rejected versions: {failures[0]['reason'].rstrip('.')}. See `rucket "
            f"admin replication status {bucket}`."
        )
    problem = problem.strip()
    lag_s = metrics.largest("rucket_bucket_replication_lag_seconds", target=name)
    # Only the leader measures the lag, and it may be the node whose metrics are missing.
    if lag_s is None or (not lag_s and metrics.failures):
        reason = next(iter(metrics.failures), "no node reports it").rstrip(".")
        text = f"The backlog is unknown: {reason}. {problem}".strip()
        return Verdict.PROBLEM if problem else Verdict.UNKNOWN, text
    texts = [f"The oldest unsent change is {format_age(lag_s)} old."] if lag_s else []
    if target["is_comparing"]:
        texts.append("Existing objects are still being compared and sent.")
    if problem or lag_s > _LAG_S_MAX:
        return Verdict.PROBLEM, " ".join([*texts, problem or "See `rucket admin job list`."])
    return Verdict.OK, " ".join(texts) or "There is no backlog."
