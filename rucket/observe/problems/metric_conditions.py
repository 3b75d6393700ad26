"""The conditions of problem rules that compute a value from specific metrics."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.model.jobs.holds import HoldReason
from rucket.observe.problems.conditions import (
    UP,
    Condition,
    above,
    combined,
    either,
    promql_duration,
    where,
)
from rucket.observe.problems.readings import Series
from rucket.ports.jobs import JobName

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rucket.observe.problems.conditions import EvaluationContext

ASSUMED_SCRUB_CYCLE_S: Final = 7 * 86_400
"""Prometheus cannot read ``storage.scrub.cycle_days``, so its rule assumes the default."""

FULL_SHARE: Final = 0.03

RESTORING_JOBS: Final = (
    JobName.REPAIR,
    JobName.ABSENT_REPLICAS,
    JobName.REGION_REPLICATION,
    JobName.REGION_REFETCH,
)
_FREEING_JOBS: Final = (JobName.GARBAGE, JobName.COMPACTION, JobName.CHECKPOINTS)
_ROLES: Final = ("gateway", "node", "maintenance")
_VOTERS: Final = "rucket_cluster_voters"
_CERTIFICATE_EXPIRY: Final = "rucket_certificate_expiry_timestamp_seconds"
_REACHABLE: Final = "rucket_cluster_voters_in_reach"

QUORUM_UNREACHABLE: Final = Condition(
    combined(_REACHABLE, _VOTERS, lambda count, voters: count if count <= voters // 2 else None),
    f"{_REACHABLE} <= floor({_VOTERS} / 2)",
)
VOTERS_UNREACHABLE: Final = Condition(
    combined(_REACHABLE, _VOTERS, lambda count, voters: voters - count if count < voters else None),
    f"max by (region) ({_VOTERS} - {_REACHABLE}) > 0",
)


def missing_processes() -> Condition:
    """Matches each role that has no running process."""
    is_running = above("rucket_process_up", 0)

    def find(context: EvaluationContext) -> Iterable[Series]:
        running = {each.labels["role"] for each in is_running.find(context)}
        return [Series({"role": role}, 0) for role in _ROLES if role not in running]

    expected = "\n  or ".join(
        f'label_replace({UP} == 1, "role", "{role}", "", "")' for role in _ROLES
    )
    return Condition(find, f"({expected})\nunless on (instance, role) {is_running.promql}")


def notifications_lost_within(window_s: float) -> Condition:
    """Matches each target that has lost notifications recently."""
    metric = "rucket_notification_last_loss_timestamp_seconds"
    return Condition(
        lambda context: above(metric, max(0, context.now_ms / 1000 - window_s)).find(context),
        f"time() - max by (region, target) ({metric} > 0) < {window_s}",
    )


def events_lost_within(window_s: float) -> Condition:
    """Matches each node that knows of a recent loss in the event stream."""
    metric = "rucket_events_last_loss_timestamp_seconds"
    return Condition(
        lambda context: above(metric, max(0, context.now_ms / 1000 - window_s)).find(context),
        f"time() - ({metric} > 0) < {window_s}",
    )


def clock_deviation_above(limit_s: float) -> Condition:
    """Matches each node whose clock is too far ahead or behind."""
    metric = "rucket_cluster_clock_deviation_seconds"
    return Condition(
        where(metric, lambda deviation_s: abs(deviation_s) > limit_s),
        f"max by (region, exported_node) (abs({metric})) > {limit_s}",
    )


def certificate_expires_within(limit_s: int) -> Condition:
    """Matches each certificate that is still valid, but for less than `limit_s`."""

    def find(context: EvaluationContext) -> Iterable[Series]:
        for series in context.readings.series(_CERTIFICATE_EXPIRY):
            remaining_s = series.value - context.now_ms / 1000
            if 0 < remaining_s < limit_s:
                yield Series(series.labels, remaining_s)

    return Condition(find, f"0 < ({_CERTIFICATE_EXPIRY} - time()) < {limit_s}")


def certificate_expired() -> Condition:
    """Matches each certificate that has expired."""

    def find(context: EvaluationContext) -> Iterable[Series]:
        for series in context.readings.series(_CERTIFICATE_EXPIRY):
            if (age_s := context.now_ms / 1000 - series.value) >= 0:
                yield Series(series.labels, age_s)

    return Condition(find, f"time() - {_CERTIFICATE_EXPIRY} >= 0")


def probe_unfinished_after(limit_s: float) -> Condition:
    """Matches each disk whose probe hangs. That needs no request, and no timeout of a request."""
    metric = "rucket_storage_sync_probe_start_timestamp_seconds"

    def find(context: EvaluationContext) -> Iterable[Series]:
        for labels, started_s in context.readings.series(metric):
            if started_s and (age_s := context.now_ms / 1000 - started_s) > limit_s:
                yield Series({"device": labels["path"]}, age_s)

    age = f"timestamp({metric}) - ({metric} > 0) > {limit_s}"
    return Condition(find, f'label_replace({age}, "device", "$1", "path", "(.*)")')


def free_share_below(limit: float) -> Condition:
    """Matches each device with too little free space."""

    def free_share(free: float, used: float) -> float | None:
        return free / (free + used) if free < limit * (free + used) else None

    free, used = "rucket_storage_device_free_bytes", "rucket_storage_device_used_bytes"
    return Condition(combined(free, used, free_share), f"{free}\n  / ({free} + {used}) < {limit}")


def outage_with_free_share_below(limit: float) -> Condition:
    """Matches each device with little free space, while expiry or purging waits for a region."""
    low = free_share_below(limit)
    expiry = above("rucket_region_held_buckets", 0)
    reasons = HoldReason.REGION_BEHIND, HoldReason.REGION_UNAVAILABLE
    purging = above("rucket_job_held_seconds", 0, job=("history",), reason=reasons)

    def find(context: EvaluationContext) -> Iterable[Series]:
        return low.find(context) if [*expiry.find(context), *purging.find(context)] else ()

    held = f"{expiry.promql}\n  or {with_job_label(purging).promql}"
    return Condition(find, f"{low.promql}\nand on (region) ({held})")


def outside_maintenance(condition: Condition, labels: str = "region") -> Condition:
    """Silences an alert while a node is down for maintenance. Other nodes keep their own alerts.

    The built-in list instead folds the problem under the notice of the maintenance.
    """
    planned = "rucket_cluster_node_in_maintenance == 1 and rucket_cluster_node_in_reach == 0"
    return Condition(condition.find, f"{condition.promql}\nunless on ({labels}) ({planned})")


def with_job_label(condition: Condition) -> Condition:
    """Selects by the name that Prometheus gives the label, because a scrape has its own `job`."""
    return Condition(condition.find, condition.promql.replace("{job=", "{exported_job="))


def paused_during_trouble() -> Condition:
    """Matches a paused job that restores lost data, or that frees space while a disk is full."""
    metric, across = "rucket_job_paused", "max by (region, exported_job)"
    restoring = with_job_label(above(metric, 0, across, job=RESTORING_JOBS))
    freeing = with_job_label(above(metric, 0, across, job=_FREEING_JOBS))
    full = either(full_below(FULL_SHARE), above("rucket_storage_data_directory_full", 0))

    def find(context: EvaluationContext) -> Iterable[Series]:
        return [*restoring.find(context), *(freeing.find(context) if full.find(context) else ())]

    return Condition(
        find, f"{restoring.promql}\nor\n{freeing.promql}\nand on (region) ({full.promql})"
    )


def full_below(limit: float) -> Condition:
    """Like `free_share_below`, but also matches a small device whose reserve exceeds the limit."""
    low, metric = free_share_below(limit), "rucket_storage_device_available_bytes"

    def find(context: EvaluationContext) -> Iterable[Series]:
        yield from (found := list(low.find(context)))
        for series in context.readings.series(metric):
            if not series.value and all(each.labels != series.labels for each in found):
                yield series

    return Condition(find, f"{low.promql}\n  or {metric} == 0")


def quota_usage_at_least(share: float, unit: str) -> Condition:
    """Matches each bucket that has used this share of its quota of bytes or objects."""

    def used_share(used: float, limit: float) -> float | None:
        return used / limit if limit and used / limit >= share else None

    used, limit = f"rucket_bucket_quota_used_{unit}", f"rucket_bucket_quota_limit_{unit}"
    return Condition(
        combined(used, limit, used_share),
        f"max by (region, bucket) ({used} / ({limit} > 0)) >= {share}",
    )


def scrub_older_than(cycles: int) -> Condition:
    """Matches an overdue scrub. The timestamp is 0 until the first cycle has completed."""
    metric = "rucket_scrub_last_cycle_completed_timestamp_seconds"

    def find(context: EvaluationContext) -> Iterable[Series]:
        for series in context.readings.series(metric):
            age_s = context.now_ms / 1000 - series.value if series.value else context.uptime_s
            if age_s > cycles * context.scrub_cycle_s:
                yield Series(series.labels, age_s)

    limit_s = cycles * ASSUMED_SCRUB_CYCLE_S
    return Condition(
        find,
        f"time() - {metric} > {limit_s}\n  and ({metric} > 0\n"
        f"    or {metric} offset {promql_duration(limit_s)} == 0)",
    )


def backup_older_than(intervals: int) -> Condition:
    """Matches an overdue backup. The timestamp is 0 until the first backup has completed."""
    interval = "rucket_backup_interval_seconds"
    completed = "rucket_backup_last_completed_timestamp_seconds"

    def find(context: EvaluationContext) -> Iterable[Series]:
        def age_s(interval_s: float, completed_s: float) -> float | None:
            age_s = context.now_ms / 1000 - completed_s
            return age_s if 0 < intervals * interval_s < age_s else None

        return combined(interval, completed, age_s)(context)

    newest, period = f"max by (region) ({completed})", f"max by (region) ({interval})"
    return Condition(
        find,
        f"time() - ({newest} > 0)\n  > {intervals} * {period}\nor\n{newest} == 0\n  and {period}",
    )


def comparison_older_than(limit_s: float) -> Condition:
    """Matches each region with which there has been no recent comparison."""
    metric = "rucket_region_comparison_timestamp_seconds"
    return Condition(
        lambda context: where(metric, lambda at_s: at_s < context.now_ms / 1000 - limit_s)(context),
        f"time() - max by (region, exported_region) ({metric}) > {limit_s}",
    )
