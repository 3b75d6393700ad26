"""Summarizes the state of each region's object data for peers, operators and metrics."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.messages.refetch_messages import CheckRequest, CheckStatus, DataStatus
from rucket.ports.jobs import JobName
from rucket.service.geo.refetch import notes
from rucket.service.geo.refetch.notes import OPERATOR, Check
from rucket.service.suspect_blobs import commit_notes, suspect_blobs
from rucket.state.job_controls import read_job_controls

if TYPE_CHECKING:
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext, ServiceSettings

COUNTED_MAX: Final = 1000
"""Bounds the work of a status, which is computed every second."""


class RegionData(msgspec.Struct, frozen=True):
    """The state of one region's object data.

    Attributes:
        lost: The versions that the region cannot read at the moment, up to `COUNTED_MAX`.
        damaged: The versions that failed the requested check, including those refetched since.
        checked_bytes, total_bytes: The progress of the requested check.
        is_running: Whether the region is still checking or refetching.
        is_unknown: Whether the region cannot perform the requested check.
    """

    name: str
    lost: int = 0
    damaged: int = 0
    checked_bytes: int = 0
    total_bytes: int = 0
    is_running: bool = False
    is_unknown: bool = False
    reason: str = ""


async def request_checks(context: ServiceContext, hlc: int, bytes_per_s_max: int | None) -> None:
    """Requests that every region checks the presence of its blobs.

    Args:
        hlc: The timestamp of the comparison that the checks belong to.
        bytes_per_s_max: Unless this is None, the regions also read all data, at this rate.
    """
    requests = []
    if context.index.read(notes.has_started):
        requests.append(notes.REQUESTS[Check.PRESENCE][OPERATOR].update(CheckRequest(hlc)))
    if bytes_per_s_max is not None:
        request = CheckRequest(hlc, bytes_per_s_max)
        requests.append(notes.REQUESTS[Check.DIGESTS][OPERATOR].update(request))
    await commit_notes(context, *requests)


def data_status(
    snapshot: Snapshot, settings: ServiceSettings, recipient: str = OPERATOR
) -> DataStatus:
    """Returns this region's status for a peer or an operator."""
    lost = [*notes.LOST.scan(snapshot, COUNTED_MAX).values()]
    suspects = suspect_blobs(snapshot, COUNTED_MAX)
    mark = notes.requests_mark(snapshot, settings)
    return DataStatus(
        _check_status(snapshot, Check.PRESENCE, recipient),
        _check_status(snapshot, Check.DIGESTS, recipient),
        len(lost) or len(suspects),
        bool(suspects) or any(each.is_untried(mark) for each in lost),
        next((each.failure for each in lost if each.failure), ""),
        JobName.REGION_REFETCH in read_job_controls(snapshot).paused,
    )


def _check_status(snapshot: Snapshot, check: Check, recipient: str) -> CheckStatus:
    scan = notes.SCANS[check].read(snapshot)
    return CheckStatus(
        notes.REQUESTS[check][OPERATOR].read(snapshot),
        scan.completed.get(recipient, 0),
        scan.started.get(recipient, 0),
        scan.checked_bytes,
        scan.total_bytes,
        scan.damaged_count,
    )


def view_data(
    snapshot: Snapshot,
    settings: ServiceSettings,
    region: str,
    since_hlc: int = 0,
    *,
    reads_data: bool = False,
) -> RegionData:
    """Returns the state of the data in this region or in a peer.

    Args:
        since_hlc: The timestamp of the request whose checks must be complete, or 0.
        reads_data: Whether that request includes the check of the digests.
    """
    is_local = region == settings.region
    status = data_status(snapshot, settings) if is_local else notes.PEERS[region].read(snapshot)
    if status is None:
        reason = f"region {region} has not reported the state of its stored data yet"
        return RegionData(region, is_unknown=reads_data, reason=reason if reads_data else "")
    view, is_checking = RegionData(region, status.lost_count), False
    checks = [(Check.PRESENCE, status.presence), (Check.DIGESTS, status.digests)]
    for check, progress in checks[: 2 if reads_data else 1]:
        latest_hlc = notes.REQUESTS[check][OPERATOR].read(snapshot).hlc
        if not since_hlc or (check is Check.PRESENCE and latest_hlc < since_hlc):
            continue
        is_checking |= not since_hlc <= progress.completed_hlc <= latest_hlc
        if since_hlc <= progress.started_hlc <= latest_hlc:
            view = msgspec.structs.replace(
                view,
                damaged=max(view.damaged, progress.damaged_count),
                checked_bytes=progress.checked_bytes,
                total_bytes=progress.total_bytes,
            )
    is_running = is_checking or (bool(since_hlc) and status.is_fetching)
    reason = describe_loss(region, status) if status.lost_count else ""
    if is_running and status.is_paused:
        paused = f"the job {JobName.REGION_REFETCH} is paused in region {region}. Resume the job"
        reason = f"{reason}, and {paused}" if reason else paused
        return msgspec.structs.replace(view, is_unknown=True, reason=reason)
    if is_checking:
        reason = reason or f"region {region} has not finished checking its stored data"
    return msgspec.structs.replace(view, is_running=is_running, reason=reason)


def describe_loss(region: str, status: DataStatus) -> str:
    """Describes the lost versions of a region."""
    count = f"{'at least ' if status.lost_count >= COUNTED_MAX else ''}{status.lost_count:,}"
    versions = "version" if status.lost_count == 1 else "versions"
    loss = f"region {region} has lost the data of {count} {versions}"
    return f"{loss}: {status.reason}" if status.reason else loss
