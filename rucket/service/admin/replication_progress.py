"""Determines whether a target has all versions of a bucket.

A stream's stored position stands still while nothing needs sending, so the position alone cannot
tell an idle target from a stalled target. The log records after the position can.
"""

from __future__ import annotations

from contextlib import closing
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from rucket.model.errors import OperatingError
from rucket.model.objects.imports import is_importing
from rucket.service.bucket_replication.administration import get_replication_status
from rucket.service.bucket_replication.logged_changes import (
    ChangedRules,
    LoggedChange,
    logged_change,
)
from rucket.service.bucket_replication.notes import (
    comparisons_of,
    deferred_keys_of,
    scope,
    stream_name,
)
from rucket.service.geo.target_backlogs import may_add_comparisons
from rucket.service.s3.buckets import existing_bucket
from rucket.state.rows import applied_position
from rucket.state.rules.stream_rules import stream_position

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.ports.log import LogReader
    from rucket.service.bucket_replication.administration import TargetView
    from rucket.service.context import GatewayContext

_READ_SIZE_BYTES: Final = 256 * 1024
_READS_MAX: Final = 32
"""Limits the work of a request. A target that is further behind does not count as caught up."""


async def report_targets(context: GatewayContext, name: str) -> list[TargetView]:
    """Returns `get_replication_status`, and marks the targets that have caught up.

    Raises:
        NoSuchBucket: The bucket does not exist.
    """
    now_ms = context.clock.wall_ms()
    try:
        if context.cluster is not None:
            await context.cluster.read_barrier()
    except OperatingError:
        return get_replication_status(context, name)
    targets = [view.target for view in get_replication_status(context, name)]
    finished = {target for target in targets if await _has_sent_all(context, name, target)}
    # The views are read last, so that they include the versions that were rejected meanwhile.
    return [
        replace(view, done_until_ms=max(view.done_until_ms, now_ms), is_caught_up=not view.failures)
        if view.target in finished and not view.is_comparing
        else view
        for view in get_replication_status(context, name)
    ]


async def _has_sent_all(context: GatewayContext, name: str, target: str) -> bool:
    with context.index.snapshot() as snapshot:
        bucket = existing_bucket(snapshot, name)
        position = stream_position(snapshot, stream_name(target))
        last, _ = applied_position(snapshot)
        if (
            position is None
            or context.open_log is None
            or is_importing(bucket)
            or comparisons_of(snapshot, target, bucket.bucket_id)
            or deferred_keys_of(snapshot, target, scope(bucket.bucket_id), 1)
            or may_add_comparisons(snapshot, context.settings, position.hlc)
        ):
            return False
    try:
        return await context.tasks.run_blocking(
            _is_unchanged, context.open_log, name, position.sequence_number, last
        )
    except OperatingError:  # This node's log may start after the position.
        return False


def _is_unchanged(open_log: Callable[[], LogReader], bucket: str, after: int, last: int) -> bool:
    """Returns whether the given log records leave a bucket unchanged. This call blocks."""
    with closing(open_log()) as log:
        for _ in range(_READS_MAX):
            if after >= last:
                break
            for entry in log.read(after, last, _READ_SIZE_BYTES):
                change = logged_change(entry)
                if isinstance(change, LoggedChange | ChangedRules) and change.bucket == bucket:
                    return False
                after = entry.sequence_number
    return after == last
