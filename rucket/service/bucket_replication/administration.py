"""Admin operations that report and retry the replication of a bucket."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

from rucket.model.hlc import physical_ms_of
from rucket.model.identifiers.version_ids import format_version_id
from rucket.service.bucket_replication.notes import (
    PendingComparison,
    comparisons_of,
    deferred_keys_of,
    failures_of,
    new_comparison,
    scope,
    stream_name,
)
from rucket.service.bucket_replication.rules import rules_of
from rucket.service.commits import new_commit_id, store_notes
from rucket.service.s3.buckets import existing_bucket
from rucket.state.rows import applied_position
from rucket.state.rules.stream_rules import stream_position

if TYPE_CHECKING:
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext

_DEFERRED_MAX = 10_000
FAILURES_LISTED_MAX = 1000


@dataclass(frozen=True, slots=True)
class FailureView:
    """A version that a target has rejected."""

    key: str
    version_id: str
    bucket: str
    reason: str
    failed_ms: int


@dataclass(frozen=True, slots=True)
class TargetView:
    """The replication status of a bucket for a single target.

    Attributes:
        target: The target name. Empty for the local server.
        done_until_ms: Versions written before this time have been replicated or rejected.
        is_comparing: Whether existing versions are being compared with the target.
        runs_as: The ARN of the identity that limits the rules. Empty for the bucket's account.
        is_caught_up: Whether the target is known to have accepted every acknowledged change. Only
            `rucket.service.admin.replication_progress` can determine this.
    """

    target: str
    done_until_ms: int
    is_comparing: bool
    failures: list[FailureView]
    runs_as: str = ""
    is_caught_up: bool = False


def get_replication_status(context: ServiceContext, name: str) -> list[TargetView]:
    """Returns the replication status for each target in a bucket's rules.

    Raises:
        NoSuchBucket: The bucket does not exist.
    """
    with context.index.snapshot() as snapshot:
        bucket = existing_bucket(snapshot, name)
        rules = rules_of(bucket)
        runs_as = "" if rules is None or rules.delegation is None else rules.delegation.arn
        return [
            _target_view(snapshot, bucket.bucket_id, target, runs_as)
            for target in sorted(frozenset() if rules is None else rules.targets)
        ]


def _target_view(snapshot: Snapshot, bucket_id: int, target: str, runs_as: str) -> TargetView:
    position = stream_position(snapshot, stream_name(target))
    prefix = scope(bucket_id)
    deferred = deferred_keys_of(snapshot, target, prefix, _DEFERRED_MAX)
    done_hlc = 0
    if position is not None and len(deferred) < _DEFERRED_MAX:
        done_hlc = min([position.hlc, *(each.sent_until_hlc for _, _, each in deferred)])
    return TargetView(
        target,
        physical_ms_of(done_hlc),
        is_comparing=bool(comparisons_of(snapshot, target, bucket_id)),
        runs_as=runs_as,
        failures=[
            FailureView(
                name.key,
                format_version_id(name.version.hlc, name.version.version_id, is_null_version=False),
                name.destination_bucket,
                failure.reason,
                failure.failed_ms,
            )
            for name, failure in failures_of(snapshot, target, prefix, b"", FAILURES_LISTED_MAX)
        ],
    )


async def retry_replication(context: ServiceContext, name: str, *, compares_all: bool) -> list[str]:
    """Schedules a retry of the rejected versions, or a comparison of all versions with the targets.

    Returns the names of the targets.

    Raises:
        NoSuchBucket: The bucket does not exist.
    """
    with context.index.snapshot() as snapshot:
        bucket = existing_bucket(snapshot, name)
        _, now_hlc = applied_position(snapshot)
    rules = rules_of(bucket)
    targets = sorted(frozenset() if rules is None else rules.targets)
    for target in targets:
        comparison = PendingComparison(
            bucket.name,
            until_hlc=now_hlc,
            is_of_failures=not compares_all,
            refreshes=compares_all,
            sent_until_hlc=0 if compares_all else now_hlc,
        )
        note = new_comparison(bucket.bucket_id, comparison, new_commit_id(context))
        await store_notes(context, stream_name(target), note)
    return targets
