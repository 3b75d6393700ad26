"""Responds to the comparison requests of another region."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Final

from rucket.model.errors import RegionRejectedError
from rucket.model.messages.comparison_messages import (
    CompareReply,
    Offer,
    PeerStatus,
    RangeDigest,
    RangeReply,
    StatusQuery,
    Verdicts,
)
from rucket.model.messages.refetch_messages import DataRead
from rucket.ports.jobs import JobName
from rucket.service.geo.comparison.notes import PAIRS, TRIGGER, recorded_horizon
from rucket.service.geo.comparison.ranges import ROWS_PER_RANGE, read_page
from rucket.service.geo.comparison.verdicts import assess_offer
from rucket.service.geo.refetch.serving import serve_data
from rucket.service.geo.refetch.status import data_status
from rucket.state.job_controls import read_job_controls
from rucket.state.rows import applied_position
from rucket.state.rules.bucket_merging import joined_region_name

if TYPE_CHECKING:
    from rucket.model.messages.comparison_messages import CompareRequest
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext

_FINGERPRINTS_MAX: Final = 2 * ROWS_PER_RANGE
"""Bounds the work per request. Beyond this, the sender offers rows that may be present."""


async def respond_to_comparison(context: ServiceContext, request: CompareRequest) -> CompareReply:
    """Responds from an up-to-date snapshot.

    Raises:
        RegionRejectedError: This region cannot take part in a comparison at the moment.
    """
    if context.cluster is not None:
        await context.cluster.read_barrier()
    if isinstance(request.query, DataRead):
        return CompareReply(context.settings.region, b"", await serve_data(context, request.query))
    reply = partial(_reply, context, request)
    if context.offloading_index is not None:
        return await context.tasks.run_blocking(context.offloading_index.read, reply)
    return await context.index.query(reply)


def unavailability(snapshot: Snapshot, region: str) -> str:
    """Returns why the local region cannot take part in a comparison, or an empty string."""
    if not joined_region_name(snapshot):
        return f"region {region} has not joined the other regions. Run `rucket geo join` there"
    if JobName.REGION_COMPARISON in read_job_controls(snapshot).paused:
        return f"the job {JobName.REGION_COMPARISON} is paused in region {region}. Resume the job"
    return ""


def _reply(context: ServiceContext, request: CompareRequest, snapshot: Snapshot) -> CompareReply:
    state, sealing_key = PAIRS[request.region].read(snapshot), context.settings.sealing_key
    if reason := unavailability(snapshot, context.settings.region):
        raise RegionRejectedError(reason)
    if not state.incarnation:
        raise RegionRejectedError(f"the job {JobName.REGION_COMPARISON} has not started yet")
    body: PeerStatus | RangeReply | Verdicts
    match query := request.query:
        case StatusQuery():
            report_hlc = 0 if state.outbound is None else state.outbound.sender_hlc
            report = None if report_hlc == query.known_hlc else state.outbound
            trigger = TRIGGER.read(snapshot)
            horizon = recorded_horizon(snapshot, context.settings)
            data = data_status(snapshot, context.settings, request.region)
            position = applied_position(snapshot)
            body = PeerStatus(*position, trigger, report_hlc, report, horizon, data=data)
        case RangeDigest():
            page = read_page(snapshot, query.range, _FINGERPRINTS_MAX, sealing_key)
            is_equal = page.digest == query.digest
            body = RangeReply(is_equal, () if is_equal else tuple(page.changes))
        case Offer():
            body = Verdicts(
                assess_offer(snapshot, query, context.clock.wall_ms(), context.settings)
            )
        case DataRead():
            raise AssertionError("data is not served from a snapshot")
    return CompareReply(context.settings.region, state.incarnation, body)
