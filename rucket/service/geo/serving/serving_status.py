"""Reports whether this region serves clients."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.model.messages.serving_messages import ServingState, ServingView
from rucket.ports.index import Table
from rucket.ports.jobs import JobName
from rucket.service.geo.membership.joining import find_closure, has_own_data
from rucket.state.inspection.recount import all_rows
from rucket.state.job_controls import PAUSED
from rucket.state.regions.serving import OPENING, WAITS, Reason
from rucket.state.rows import BUCKET, find_statistics
from rucket.state.rules.bucket_merging import joined_region_name

if TYPE_CHECKING:
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceSettings

_NEEDED_JOBS: Final = (JobName.REGION_REPLICATION, JobName.REGION_COMPARISON)
_DETACHED: Final = (
    "this server has no [geo] settings. Add them, and restart the server. If the other regions are "
    "lost, run `rucket geo serve --yes`"
)


def view_serving(snapshot: Snapshot, settings: ServiceSettings, now_ms: int) -> ServingView:
    """Returns the state. During a catch-up, this reads one row for each bucket."""
    if (closure := find_closure(snapshot, settings, now_ms)) is None:
        if (opening := OPENING.read(snapshot)) is None or not opening.opened_ms:
            return ServingView(ServingState.SERVING)
        return ServingView(
            ServingState.SERVING, opening.reason, opening.opened_ms, opening.is_override
        )
    waits = [
        f"the job {name} is paused. Resume it with `rucket admin job resume {name}`"
        for name in _NEEDED_JOBS
        if PAUSED[name].exists(snapshot)
    ]
    if closure.reason == Reason.RESTORING:
        waits = ["a restore has not finished. If it was interrupted, run `rucket restore` again"]
    elif not settings.other_regions:
        waits = [_DETACHED]
    elif not joined_region_name(snapshot) and has_own_data(snapshot):
        waits.append("this region has not joined the other regions. Run `rucket geo join`")
    waits += filter(None, (WAITS[name].read(snapshot) for name in settings.other_regions))
    version_count = size_bytes = 0
    for _, value in all_rows(snapshot, Table.BUCKETS):
        if statistics := find_statistics(snapshot, BUCKET.decode(value).bucket_id):
            version_count += statistics.object_count + statistics.noncurrent_count
            size_bytes += statistics.size_bytes + statistics.noncurrent_size_bytes
    return ServingView(
        ServingState.CATCHING_UP,
        closure.reason,
        closure.closed_ms,
        waits=tuple(waits),
        version_count=version_count,
        size_bytes=size_bytes,
    )
