"""Starts comparisons for an operator, and reports their results."""

from __future__ import annotations

import enum
from typing import TYPE_CHECKING, Annotated, Final

import msgspec

from rucket.model.comparison_messages import Resolution
from rucket.model.errors import InvalidRequest
from rucket.model.hlc import physical_ms_of
from rucket.service.geo.comparison.notes import commit_notes, is_outdated, pair_state, trigger_note
from rucket.service.geo.comparison.responder import unavailability

if TYPE_CHECKING:
    from rucket.model.comparison_messages import PassReport
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext, ServiceSettings
    from rucket.service.geo.comparison.notes import PairState

_RESOLUTION_VALID_MS: Final = 60 * 60 * 1000
_TOKEN_LENGTH_MAX: Final = 20


@enum.unique
class ComparisonResult(enum.StrEnum):
    """The result of a comparison. For several peers, the first result in this order applies."""

    RUNNING = "running"
    DIFFERENT = "different"
    UNDECIDED = "undecided"
    UNKNOWN = "unknown"
    EQUAL = "equal"


class GapView(msgspec.Struct, frozen=True):
    """A version that one region has, and that another region may have deleted long ago."""

    bucket: str
    key: str
    version_id: str
    written_ms: int
    size_bytes: int
    is_delete_marker: bool
    present_in: str
    absent_from: str


class PeerComparison(msgspec.Struct, frozen=True):
    """The comparison with one peer, in both directions.

    Attributes:
        compared_ms: When the older of the two passes finished, or None if a pass is missing.
        compared: The number of rows in the larger of the two passes.
        gaps: The first undecided versions in each direction.
    """

    name: str
    result: ComparisonResult
    reason: str = ""
    compared_ms: int | None = None
    compared: int = 0
    repaired: int = 0
    unrepaired: int = 0
    undecided: int = 0
    gaps: tuple[GapView, ...] = ()


class ComparisonView(msgspec.Struct, frozen=True):
    """The comparison of this region with all of its peers."""

    region: str
    result: ComparisonResult
    regions: tuple[PeerComparison, ...]


class ResolveRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """An operator's decision about undecided versions. See `Resolution`."""

    action: Annotated[str, msgspec.Meta(pattern=r"\A(keep|delete)\Z")]
    bucket: str
    key: str = ""
    version_id: str = ""


async def request_comparison(context: ServiceContext) -> str:
    """Starts a comparison with every peer, and returns the token for `view_comparison`.

    Raises:
        InvalidRequest: No other regions are configured.
    """
    _check_regions(context)
    return str(await commit_notes(context, trigger_note(context)))


async def request_resolution(context: ServiceContext, request: ResolveRequest) -> str:
    """Like `request_comparison`, but the comparison also keeps or deletes undecided versions.

    Raises:
        InvalidRequest: The last comparison reported no undecided versions.
    """
    if not any(each.undecided for each in view_comparison(context).regions):
        raise InvalidRequest(
            "The last comparison found no undecided versions. Run `rucket geo verify` first."
        )
    expires_ms = context.clock.wall_ms() + _RESOLUTION_VALID_MS
    scope = request.bucket, request.key, request.version_id
    resolution = Resolution(request.action == "keep", *scope, expires_ms)
    return str(await commit_notes(context, trigger_note(context, resolution)))


def view_comparison(context: ServiceContext, token: str | None = None) -> ComparisonView:
    """Returns the last result. With a token, only passes that began after the request count.

    Raises:
        InvalidRequest: No other regions are configured, or the token is malformed.
    """
    _check_regions(context)
    if token is not None and not (token.isdecimal() and len(token) <= _TOKEN_LENGTH_MAX):
        raise InvalidRequest("The token is malformed. Use the token from POST /_geo/verify.")
    settings, since_hlc = context.settings, int(token or 0)
    with context.index.snapshot() as snapshot:
        peers = [view_peer(snapshot, settings, name, since_hlc) for name in settings.other_regions]
    result = min((each.result for each in peers), key=list(ComparisonResult).index)
    return ComparisonView(settings.region, result, tuple(peers))


def view_peer(
    snapshot: Snapshot, settings: ServiceSettings, name: str, since_hlc: int = 0
) -> PeerComparison:
    """Returns the last comparison with a peer, ignoring passes that began before `since_hlc`."""
    state = pair_state(snapshot, name)
    obstacle = state.obstacle if state.obstacle and state.obstacle.hlc >= since_hlc else None
    failure = unavailability(snapshot, settings.region)
    if obstacle is not None and obstacle.is_failure:
        failure = failure or obstacle.reason
    is_current = state.compared_hlc >= max(since_hlc, 1) and not is_outdated(
        snapshot, state, state.compared_hlc, settings.other_regions
    )
    if is_current:
        view = _summarize(state, settings.region, name)
        if failure and not since_hlc:
            return msgspec.structs.replace(view, result=ComparisonResult.UNKNOWN, reason=failure)
        return view
    if failure:
        return PeerComparison(name, ComparisonResult.UNKNOWN, failure)
    has_sent = state.outbound is not None and state.outbound.sender_hlc >= since_hlc
    reason = f"region {name if has_sent else settings.region} has not finished comparing its rows"
    return PeerComparison(name, ComparisonResult.RUNNING, obstacle.reason if obstacle else reason)


def _summarize(state: PairState, local: str, peer: str) -> PeerComparison:
    outbound, inbound = state.reports
    unrepaired = outbound.unrepaired_count + inbound.unrepaired_count
    undecided = outbound.undecided_count + inbound.undecided_count
    result, reason = ComparisonResult.EQUAL, ""
    if unrepaired:
        result, reason = ComparisonResult.DIFFERENT, outbound.reason or inbound.reason
    elif undecided:
        result = ComparisonResult.UNDECIDED
        reason = (
            "some versions exist in only one region, and the other region may have deleted them "
            "long ago. Keep or delete them with `rucket geo resolve`"
        )
    return PeerComparison(
        peer,
        result,
        reason,
        min(outbound.finished_ms, inbound.finished_ms),
        max(outbound.compared_count, inbound.compared_count),
        outbound.repaired_count + inbound.repaired_count,
        unrepaired,
        undecided,
        (*_gaps(outbound, local, peer), *_gaps(inbound, peer, local)),
    )


def _gaps(report: PassReport, sender: str, receiver: str) -> list[GapView]:
    return [
        GapView(
            gap.bucket,
            gap.key,
            gap.version_id,
            physical_ms_of(gap.hlc),
            gap.size_bytes,
            gap.is_delete_marker,
            sender,
            receiver,
        )
        for gap in report.gaps
    ]


def _check_regions(context: ServiceContext) -> None:
    if not context.settings.other_regions:
        raise InvalidRequest(
            "No other regions are configured on this server, so there is nothing to compare."
        )
