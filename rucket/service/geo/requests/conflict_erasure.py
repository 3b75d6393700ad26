"""Erases hidden conflicts before they expire, in this region and in the regions that respond."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, Literal

import msgspec

from rucket.model.errors import InvalidArgument, OperatingError
from rucket.model.messages.conflict_messages import ErasureReply, ErasureRequest
from rucket.ports.index import Table
from rucket.service.commits import committed, new_commit_id
from rucket.service.geo.requests.coordination import coordinator_of
from rucket.state.commands import ForgetHistory, ForgottenRow
from rucket.state.rows import CONFLICT, find_bucket, ordered, prefix_end
from rucket.state.versions.tombstones import history_key
from rucket.state.versions.version_removal import Overwrite, lock_refusal

if TYPE_CHECKING:
    from rucket.model.records import Conflict
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext

_ROWS_PER_PAGE: Final = 500
_PAGES_PER_REQUEST: Final = 10


class Erasure(msgspec.Struct, forbid_unknown_fields=True):
    """A request to erase the hidden versions of a bucket, or of one key.

    Attributes:
        after: The `next_after` of the previous response. Only the listed regions then continue.
    """

    bucket: str
    key: str = ""
    dry_run: bool = False
    after: dict[str, str] = msgspec.field(default_factory=dict)


class RegionErasure(msgspec.Struct, frozen=True):
    """The result of an erasure in one region.

    Attributes:
        state: A region that has ``failed`` may still hold hidden versions, and `reason` says why.
        version_count, size_bytes: What this request has erased, or would erase.
        locked_count: The number of versions that stay because of Object Lock.
    """

    region: str
    state: Literal["done", "unfinished", "failed"]
    version_count: int
    size_bytes: int
    locked_count: int
    reason: str = ""


class ErasureView(msgspec.Struct, frozen=True):
    """The result of an erasure.

    Attributes:
        next_after: The marker of each unfinished region.
    """

    regions: tuple[RegionErasure, ...]
    next_after: dict[str, str]


async def erase_conflicts(context: ServiceContext, erasure: Erasure) -> ErasureView:
    """Erases a bounded number of hidden versions in each region.

    Raises:
        InvalidArgument: The request names no bucket, or has an invalid marker.
    """
    if not erasure.bucket:
        raise InvalidArgument("The field `bucket` must name the bucket whose conflicts to erase.")
    names = context.settings.region, *context.settings.other_regions
    try:
        positions = {name: bytes.fromhex(marker) for name, marker in erasure.after.items()}
    except ValueError:
        positions = {"": b""}
    if not positions.keys() <= set(names):
        raise InvalidArgument("The field `after` must be the `next_after` of a previous response.")
    running = [
        context.tasks.spawn(_erase_in(context, name, erasure, after), "erase conflicts")
        for name, after in (positions or dict.fromkeys(names, b"")).items()
    ]
    results = [await each for each in running]
    next_after = {each.region: after.hex() for each, after in results if after}
    return ErasureView(tuple(each for each, _ in results), next_after)


async def _erase_in(
    context: ServiceContext, region: str, erasure: Erasure, after: bytes
) -> tuple[RegionErasure, bytes]:
    """Returns the result in one region, and the marker from which it must continue."""
    pages: list[ErasureReply] = []
    reason = ""
    for _ in range(_PAGES_PER_REQUEST):
        request = ErasureRequest(erasure.bucket, erasure.key, after, erasure.dry_run)
        try:
            page = await _request_page(context, region, request)
        except OperatingError as error:
            after, reason = b"", str(error)
            break
        pages.append(page)
        if not (after := page.next_after):
            break
    result = RegionErasure(
        region,
        "failed" if reason else "unfinished" if after else "done",
        sum(each.version_count for each in pages),
        sum(each.size_bytes for each in pages),
        sum(each.locked_count for each in pages),
        reason,
    )
    return result, after


async def _request_page(
    context: ServiceContext, region: str, request: ErasureRequest
) -> ErasureReply:
    if region == context.settings.region:
        return await erase_page(context, request)
    coordinator = coordinator_of(context)
    if coordinator is None:
        raise OperatingError("this process cannot contact other regions")
    peer = coordinator.keys.peers[region]
    return await peer.ask(peer.region.erase_conflicts, request)


async def erase_page(context: ServiceContext, request: ErasureRequest) -> ErasureReply:
    """Erases the unlocked hidden versions in one page of this region's conflicts.

    If the bucket has been deleted, the records of its other conflicts describe nothing any more.
    They are removed too, but not counted.
    """
    if context.cluster is not None:
        await context.cluster.read_barrier()
    grounds = Overwrite(context.clock.wall_ms())

    def read(snapshot: Snapshot) -> tuple[dict[bytes, Conflict], int, bytes]:
        name = request.bucket_name
        prefix = history_key(name, request.key) if request.key else ordered(name)
        start = max(prefix, request.after + b"\0")
        rows = snapshot.scan(Table.CONFLICTS, start, prefix_end(prefix), _ROWS_PER_PAGE)
        is_deleted = find_bucket(snapshot, name) is None
        conflicts = ((key, CONFLICT.decode(value)) for key, value in rows)
        chosen = {key: each for key, each in conflicts if each.is_hidden or is_deleted}
        unlocked = {
            key: each
            for key, each in chosen.items()
            if not each.is_hidden or lock_refusal(snapshot, each.metadata, None, grounds) is None
        }
        last = rows[-1][0] if len(rows) == _ROWS_PER_PAGE else b""
        return unlocked, len(chosen) - len(unlocked), last

    erased, locked_count, last = await context.index.query(read)
    if erased and not request.is_preview:
        rows = tuple(ForgottenRow(key, each.noted_hlc) for key, each in erased.items())
        command = ForgetHistory(new_commit_id(context), conflicts=rows)
        committed(await context.commits.commit(command))
        # A version may have been locked in the meantime, in which case `apply` has kept it.
        remaining, locked_count, _ = await context.index.query(read)
        erased = {key: each for key, each in erased.items() if key not in remaining}
    sizes_bytes = [each.metadata.size_bytes for each in erased.values() if each.is_hidden]
    return ErasureReply(len(sizes_bytes), sum(sizes_bytes), locked_count, last)
