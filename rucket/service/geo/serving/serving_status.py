"""Reports whether this region serves clients, and lets an operator end its catch-up."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.errors import InvalidRequest
from rucket.model.messages.serving_messages import ServingState, ServingView
from rucket.ports.index import Table
from rucket.ports.jobs import JobName
from rucket.service.commits import store_notes
from rucket.service.geo.membership.closing import open_region
from rucket.service.geo.membership.joining import current_closure, find_closure, has_own_data
from rucket.state.inspection.recount import all_rows
from rucket.state.job_controls import PAUSED
from rucket.state.regions.serving import FIRST_DEPLOYMENT, OPENING, STREAM, WAITS, Reason
from rucket.state.rows import BUCKET, find_statistics
from rucket.state.rules.bucket_merging import joined_region_name

if TYPE_CHECKING:
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext, ServiceSettings

_NEEDED_JOBS: Final = (JobName.REGION_REPLICATION, JobName.REGION_COMPARISON)
_DETACHED: Final = (
    "this server has no [geo] settings. Add them, and restart the server. If the other regions are "
    "lost, run `rucket geo serve --yes`"
)


class ServeRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """An operator's request to end the catch-up.

    Attributes:
        first_deployment: Whether to stop waiting only for silent peers, because no region has had
            data yet. A peer that responds can still keep this region closed, or close it again.
    """

    dry_run: bool = False
    first_deployment: bool = False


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


async def serve_now(context: ServiceContext, request: ServeRequest) -> ServingView:
    """Ends or shortens the catch-up, if there is one. Returns the resulting state.

    Raises:
        InvalidRequest: The request cannot make this region serve clients.
    """
    settings, now_ms = context.settings, context.clock.wall_ms()
    if (closure := current_closure(context)) is not None:
        if request.first_deployment and closure.reason != Reason.NEW:
            raise InvalidRequest(
                "This is not a first deployment, because this region has old state. Run `rucket "
                "geo status` to see what the region waits for."
            )
        if request.first_deployment and not request.dry_run:
            await store_notes(context, STREAM, FIRST_DEPLOYMENT.update(b""))
        elif not request.dry_run:
            await open_region(context, closure, is_override=True)
    return await context.index.query(view_serving, settings, now_ms)
