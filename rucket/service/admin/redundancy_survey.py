"""Measures the actual redundancy of all referenced blobs by querying the nodes.

A survey takes time proportional to the number of blobs, and uses bounded memory. It first queries
only the nodes that are assigned to each blob's placement group. If their responses suggest a
problem with a blob, the survey queries all nodes about that blob.
"""

from __future__ import annotations

from contextlib import closing
from itertools import filterfalse
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.messages.holding_messages import PACKED_IDS_PER_REQUEST_MAX
from rucket.model.names import BlobId
from rucket.model.records import NodeState
from rucket.ports.index import Table, scan_table
from rucket.ports.tasks import for_each_concurrently
from rucket.state.commands import MoveExtent, decode_command
from rucket.state.inspection.blob_users import BlobUser, BlobUserSearch
from rucket.state.rows import applied_position, cluster_nodes, filter_referenced
from rucket.state.rules.abandoned_blobs import COMMANDS_WITH_NEW_BLOBS

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Sequence

    from rucket.model.records import Extent
    from rucket.ports.cluster import BlobRedundancy
    from rucket.ports.log import LogEntry
    from rucket.service.context import GatewayContext

LOST_BLOBS_PER_PAGE: Final = 1000
RECHECK_DELAYS_S: Final = (0.25, 1.0)
"""The delays before a problem is checked again.

A new blob may not reach all of its nodes until shortly after it is committed.
"""

_BLOBS_PER_BATCH: Final = 200
_CONCURRENT_BATCHES_MAX: Final = 4
_CONCURRENT_NODES_MAX: Final = 8
_LOG_READ_BYTES: Final = 256 * 1024


class Survey(msgspec.Struct, frozen=True):
    """The result of a survey.

    Attributes:
        findings: the blobs that matched, in the order of their ids.
        checked_count: the number of blobs that were examined.
        next: the position at which to continue, or None if all blobs were examined.
    """

    findings: tuple[BlobRedundancy, ...]
    checked_count: int
    next: bytes | None


class AffectedObject(msgspec.Struct, frozen=True):
    """An object version or an uploaded part, with the redundancy of its weakest blob.

    Attributes:
        required_count, present_count, remaining_count, unreachable: see `BlobRedundancy`.
    """

    bucket: str
    key: str
    version_id: str
    upload_id: str
    part_number: int
    blob_id: str
    required_count: int
    present_count: int
    remaining_count: int
    unreachable: tuple[str, ...]


class LostObjects(msgspec.Struct, frozen=True):
    """A page of the objects that cannot be read.

    An object is lost if its `unreachable` list is empty. Otherwise, the listed nodes may hold the
    missing data.

    Attributes:
        next: The `after` parameter for the next page, or an empty string on the last page.
    """

    objects: tuple[AffectedObject, ...]
    next: str


async def survey(
    context: GatewayContext,
    is_finding: Callable[[BlobRedundancy], bool],
    finding_count_max: int,
    excluded: Collection[str] = (),
    start: bytes = b"",
) -> Survey:
    """Examines blobs until `finding_count_max` of them match or no blobs remain.

    The caller must wait for a read barrier first. Data on removed nodes is ignored, even if those
    nodes still respond.

    Args:
        is_finding: Selects the blobs to report. If it selects a blob, it must also select that blob
            when more nodes are unreachable and fewer replicas or fragments are available.
    """
    findings: list[BlobRedundancy] = []
    checked_count, position = 0, start
    while len(findings) < finding_count_max:
        rows = await context.index.query(
            scan_table, Table.BLOB_REFERENCES, position, None, _BLOBS_PER_BATCH
        )
        if not rows:
            return Survey(tuple(findings), checked_count, None)
        findings += await _lasting_findings(context, [key for key, _ in rows], is_finding, excluded)
        checked_count, position = checked_count + len(rows), rows[-1][0] + b"\0"
    return Survey(tuple(findings), checked_count, position)


async def survey_for_stop(
    context: GatewayContext,
    is_finding: Callable[[BlobRedundancy], bool],
    excluded: Collection[str],
    weakened: Collection[str] = (),
) -> Survey:
    """Like `survey`, but much faster, and ends at the first findings.

    Packed blobs are checked by segment. `is_finding` must not select a replicated blob that a node
    outside `excluded` and `weakened` holds.
    """
    findings: list[BlobRedundancy] = []
    checked_count, position = 0, b""

    async def examine(batch: Sequence[BlobId]) -> None:
        nonlocal checked_count
        if not findings:
            checked_count += len(batch)
            findings.extend(await _lasting_findings(context, batch, is_finding, excluded))

    while not findings:
        rows = await context.index.query(
            scan_table, Table.BLOB_REFERENCES, position, None, PACKED_IDS_PER_REQUEST_MAX
        )
        if not rows:
            return Survey((), checked_count, None)
        position = rows[-1][0] + b"\0"
        rest = await _without_held(
            context, [BlobId(key) for key, _ in rows], {*excluded, *weakened}
        )
        checked_count += len(rows) - len(rest)
        batches = (rest[at : at + _BLOBS_PER_BATCH] for at in range(0, len(rest), _BLOBS_PER_BATCH))
        await for_each_concurrently(context.tasks, batches, examine, _CONCURRENT_BATCHES_MAX)
    return Survey(tuple(sorted(findings, key=lambda each: each.blob_id)), checked_count, position)


async def _without_held(
    context: GatewayContext, blob_ids: Sequence[BlobId], excluded: Collection[str]
) -> list[BlobId]:
    """Asks the remaining nodes in parallel, and omits the packed blobs that any of them holds."""
    backlog = context.repair_backlog
    assert backlog is not None, "only clusters are surveyed"
    held: set[BlobId] = set()

    async def ask(name: str) -> None:
        held.update(await context.tasks.run_blocking(backlog.packed_blobs_on, name, blob_ids))

    names = [
        node.name
        for node in context.index.read(cluster_nodes)
        if node.state is not NodeState.GONE and node.name not in excluded
    ]
    await for_each_concurrently(context.tasks, names, ask, _CONCURRENT_NODES_MAX)
    return list(filterfalse(held.__contains__, blob_ids))


async def survey_new_blobs(
    context: GatewayContext,
    is_finding: Callable[[BlobRedundancy], bool],
    excluded: Collection[str],
    after: int,
) -> Survey:
    """Examines the blobs that commands have added since log position `after`, until some match.

    `survey` misses a blob that is added behind its cursor. Such a blob can belong to an old object,
    because re-encoding and lifecycle transitions give the data a new ID. The caller must wait for
    a read barrier first.

    Raises:
        LogPositionLostError: the log no longer has those commands.
    """
    last, _ = context.index.read(applied_position)
    if last <= after:
        return Survey((), 0, None)
    assert context.open_log is not None, "every gateway process can open the log"
    checked_count = 0
    with closing(context.open_log()) as log:
        while after < last:
            entries = await context.tasks.run_blocking(log.read, after, last, _LOG_READ_BYTES)
            after = entries[-1].sequence_number
            added = sorted({each.blob_id for entry in entries for each in _new_extents(entry)})
            blob_ids = await context.index.query(filter_referenced, added)
            for start in range(0, len(blob_ids), _BLOBS_PER_BATCH):
                batch = blob_ids[start : start + _BLOBS_PER_BATCH]
                checked_count += len(batch)
                if found := await _lasting_findings(context, batch, is_finding, excluded):
                    return Survey(tuple(found), checked_count, None)
    return Survey((), checked_count, None)


def _new_extents(entry: LogEntry) -> Sequence[Extent]:
    command = decode_command(entry.payload)
    if not isinstance(command, COMMANDS_WITH_NEW_BLOBS):
        return ()
    return (command.moved,) if isinstance(command, MoveExtent) else command.content.extents


async def _lasting_findings(
    context: GatewayContext,
    blob_ids: Sequence[bytes],
    is_finding: Callable[[BlobRedundancy], bool],
    excluded: Collection[str],
) -> list[BlobRedundancy]:
    found = await _examine(context, blob_ids, is_finding, excluded)
    for delay_s in RECHECK_DELAYS_S:
        if found:
            await context.tasks.sleep(delay_s)
            found = await _examine(context, [each.blob_id for each in found], is_finding, excluded)
    return found


async def _examine(
    context: GatewayContext,
    blob_ids: Sequence[bytes],
    is_finding: Callable[[BlobRedundancy], bool],
    excluded: Collection[str],
) -> list[BlobRedundancy]:
    assert context.cluster is not None, "only clusters are surveyed"
    assert context.repair_backlog is not None, "only clusters are surveyed"
    with context.index.snapshot() as snapshot:
        nodes = {node.name for node in cluster_nodes(snapshot) if node.state is not NodeState.GONE}
    backlog, run = context.repair_backlog, context.tasks.run_blocking
    requested = [BlobId(each) for each in blob_ids]
    bounds = await run(backlog.redundancy_on_holders, requested, nodes, excluded)
    unclear = [BlobId(each.blob_id) for each in bounds if is_finding(each)]
    measured = await run(backlog.redundancy, unclear, nodes, excluded) if unclear else []
    found = list(filter(is_finding, measured))
    if not found:
        return []
    await context.cluster.read_barrier()  # A blob may have been deleted and collected meanwhile.
    referenced = set(await context.index.query(filter_referenced, [each.blob_id for each in found]))
    return [each for each in found if each.blob_id in referenced]


async def affected_objects(
    context: GatewayContext, blobs: Sequence[BlobRedundancy]
) -> list[AffectedObject]:
    """Returns the objects that reference the blobs, sorted by bucket and key.

    This scans all object rows.
    """
    if not blobs:
        return []
    search = BlobUserSearch(context.index, [BlobId(blob.blob_id) for blob in blobs], None)
    while not search.is_complete:
        await context.index.offload(search.scan_next)
        await context.tasks.sleep(0)
    weakest: dict[BlobUser, BlobRedundancy] = {}
    for blob in sorted(blobs, key=lambda each: each.remaining_count - each.required_count):
        for user in search.users.get(BlobId(blob.blob_id), ()):
            weakest.setdefault(user, blob)
    objects = (
        AffectedObject(
            user.bucket,
            user.key,
            user.version_id,
            user.upload_id,
            user.part_number,
            blob.blob_id.hex(),
            blob.required_count,
            blob.present_count,
            blob.remaining_count,
            blob.unreachable,
        )
        for user, blob in weakest.items()
    )
    return sorted(objects, key=msgspec.structs.astuple)


async def find_lost_objects(context: GatewayContext, start: bytes) -> LostObjects:
    """Lists the objects with too few fragments or replicas on the reachable nodes."""
    found = await survey(
        context,
        lambda blob: blob.present_count < blob.required_count,
        LOST_BLOBS_PER_PAGE,
        start=start,
    )
    objects = await affected_objects(context, found.findings)
    return LostObjects(tuple(objects), (found.next or b"").hex())
