"""Starts comparisons for an operator, and reports their results."""

from __future__ import annotations

import enum
from typing import TYPE_CHECKING, Annotated, Final

import msgspec

from rucket.model.buckets.configurations import LIFECYCLE
from rucket.model.errors import InvalidRequest
from rucket.model.hlc import physical_ms_of
from rucket.model.messages.comparison_messages import Resolution
from rucket.service.geo.comparison.notes import PAIRS, commit_notes, is_outdated, trigger_note
from rucket.service.geo.comparison.responder import unavailability
from rucket.service.geo.refetch.status import RegionData, request_checks, view_data
from rucket.service.s3.lifecycle_rules import matches_prefix, rules_of
from rucket.state.rows import find_bucket

if TYPE_CHECKING:
    from rucket.model.messages.comparison_messages import PassReport
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext, ServiceSettings
    from rucket.service.geo.comparison.notes import PairState

_RESOLUTION_VALID_MS: Final = 60 * 60 * 1000
_TOKEN_LENGTH_MAX: Final = 20
_DATA_SUFFIX: Final = "-data"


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
    """The comparison of this region with all of its peers.

    Attributes:
        data: The state of the object data in every region, starting with this region.
        is_data_read: Whether the comparison reads the stored data. Otherwise, `result` says nothing
            about damage inside a blob.
    """

    region: str
    result: ComparisonResult
    regions: tuple[PeerComparison, ...]
    data: tuple[RegionData, ...] = ()
    is_data_read: bool = False


class VerifyRequest(msgspec.Struct, frozen=True):
    """The options of a comparison.

    Attributes:
        data: Whether every region also reads its stored data and checks the digests.
        max_bytes_per_s: The read rate limit in each region, or 0 for no limit.
    """

    data: bool = True
    max_bytes_per_s: Annotated[int, msgspec.Meta(ge=0, le=2**62)] = 0


class ResolveRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """An operator's decision about undecided versions. See `Resolution`.

    Attributes:
        allows_expiry: Whether to keep versions although a lifecycle rule may then delete others.
    """

    action: Annotated[str, msgspec.Meta(pattern=r"\A(keep|delete)\Z")]
    bucket: str
    key: str = ""
    version_id: str = ""
    allows_expiry: bool = False


async def request_comparison(context: ServiceContext, request: VerifyRequest | None = None) -> str:
    """Starts a comparison with every peer, and returns the token for `view_comparison`.

    Args:
        request: The operator's options. Without a request, the regions compare only their metadata.

    Raises:
        InvalidRequest: No other regions are configured.
    """
    _check_regions(context)
    rate = request.max_bytes_per_s if request is not None and request.data else None
    return await _start(context, None, rate)


async def _start(context: ServiceContext, resolution: Resolution | None, rate: int | None) -> str:
    hlc = await commit_notes(context, trigger_note(context, resolution))
    await request_checks(context, hlc, rate)
    return str(hlc) if rate is None else f"{hlc}{_DATA_SUFFIX}"


async def request_resolution(context: ServiceContext, request: ResolveRequest) -> str:
    """Like `request_comparison`, but the comparison also keeps or deletes undecided versions.

    Raises:
        InvalidRequest: The last comparison reported no undecided versions, or a lifecycle rule
            could delete the versions that the kept versions make noncurrent.
    """
    if not any(each.undecided for each in view_comparison(context).regions):
        raise InvalidRequest(
            "The last comparison found no undecided versions. Run `rucket geo verify` first."
        )
    if request.action == "keep" and not request.allows_expiry:
        _check_keeps_older_versions(context, request)
    expires_ms = context.clock.wall_ms() + _RESOLUTION_VALID_MS
    scope = request.bucket, request.key, request.version_id
    resolution = Resolution(request.action == "keep", *scope, expires_ms)
    return await _start(context, resolution, None)


def _check_keeps_older_versions(context: ServiceContext, request: ResolveRequest) -> None:
    """A version is noncurrent since its successor was written, however late that one arrives."""
    bucket = context.index.read(lambda snapshot: find_bucket(snapshot, request.bucket))
    if bucket is None or not bucket.versioning or LIFECYCLE not in bucket.configurations:
        return
    for rule in rules_of(bucket.configurations[LIFECYCLE]).enabled:
        if rule.noncurrent_version_expiration is not None and (
            not request.key or matches_prefix(rule, request.key)
        ):
            raise InvalidRequest(
                f"Bucket {bucket.name} has a lifecycle rule that expires noncurrent versions. A "
                "kept version makes the older versions of its key noncurrent since the time at "
                "which it was written, so the rule could delete them at once. Disable the rule "
                "until you have copied the older versions that you need, or pass --allow-expiry."
            )


def view_comparison(context: ServiceContext, token: str | None = None) -> ComparisonView:
    """Returns the last result. With a token, only passes that began after the request count.

    Raises:
        InvalidRequest: No other regions are configured, or the token is malformed.
    """
    _check_regions(context)
    digits = "0" if token is None else token.removesuffix(_DATA_SUFFIX)
    if not (digits.isdecimal() and len(digits) <= _TOKEN_LENGTH_MAX):
        raise InvalidRequest("The token is malformed. Use the token from POST /_geo/verify.")
    settings, since_hlc, reads_data = context.settings, int(digits), token not in (None, digits)
    with context.index.snapshot() as snapshot:
        local, *others = data = [
            view_data(snapshot, settings, name, since_hlc, reads_data=reads_data)
            for name in (settings.region, *settings.other_regions)
        ]
        peers = [
            _with_data(_view_rows(snapshot, settings, each.name, since_hlc), local, each)
            for each in others
        ]
    result = min((each.result for each in peers), key=list(ComparisonResult).index)
    return ComparisonView(settings.region, result, tuple(peers), tuple(data), reads_data)


def view_peer(snapshot: Snapshot, settings: ServiceSettings, name: str) -> PeerComparison:
    """Returns the last comparison with a peer."""
    data = (view_data(snapshot, settings, each) for each in (settings.region, name))
    return _with_data(_view_rows(snapshot, settings, name, 0), *data)


def _with_data(view: PeerComparison, *regions: RegionData) -> PeerComparison:
    """Equal rows make two regions equal only if both regions also have the data of those rows."""
    reason = "; ".join(filter(None, (view.reason, *(each.reason for each in regions))))
    lost_count = sum(each.lost for each in regions)
    result = view.result
    if result not in (ComparisonResult.RUNNING, ComparisonResult.UNKNOWN):
        if any(each.is_running for each in regions):
            result = ComparisonResult.RUNNING
        elif lost_count:
            result = ComparisonResult.DIFFERENT
        elif result is ComparisonResult.EQUAL and any(each.is_unknown for each in regions):
            result = ComparisonResult.UNKNOWN
    unrepaired = view.unrepaired + lost_count
    return msgspec.structs.replace(view, result=result, reason=reason, unrepaired=unrepaired)


def _view_rows(
    snapshot: Snapshot, settings: ServiceSettings, name: str, since_hlc: int
) -> PeerComparison:
    """Returns the last comparison of the rows, ignoring passes that began before `since_hlc`."""
    state = PAIRS[name].read(snapshot)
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
