"""Garbage collection, which removes garbage blobs and orphan blobs.

A blob becomes garbage when its last reference is removed, and `apply` then adds it to the garbage
list. Once no reader can need the blob (`rucket.service.data.open_readers`), the blob is deleted
and then removed from the list. If the process crashes between these steps, the deletion is simply
repeated. A reader that has the blob open can continue, and a reader that finds the blob missing
retries with a fresh snapshot. Deletion is irreversible, so collection stops if a listed blob does
not appear to be garbage.

An orphan is a stored blob that has no record in the index. This happens if a gateway writes a blob
and then crashes or gets no response to its commit, or if this node misses the blob's deletion. Each
node searches its own devices and deletes only local data. A blob's age is used only to select
candidates. Whether a candidate may be deleted depends on the order of commands in the log
(`rucket.state.rules.abandoned_blobs`), so an incorrect clock cannot cause data loss. Before
deleting anything, the job also reads every row that could reference a candidate, in case the
reference counts are damaged. A damaged index can be rebuilt, but a deleted blob cannot.
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING

from rucket import blob_deletion
from rucket.jobs.runner import Job, StepResult, until_idle
from rucket.model.errors import CorruptionError, DeviceError
from rucket.model.hlc import physical_ms_of
from rucket.model.jobs.holds import HeldError, Hold, HoldReason, Holds
from rucket.model.names import BlobId
from rucket.model.watermark import Watermark
from rucket.ports.index import Table, preload, scan_table
from rucket.ports.jobs import JobName
from rucket.ports.tasks import for_each_concurrently
from rucket.service.commits import committed, new_commit_id
from rucket.service.garbage.database_holds import database_hold
from rucket.state.commands import AbandonBlobs, ClearLeftovers, ForgetGarbage
from rucket.state.inspection.blob_users import BlobUserSearch
from rucket.state.inspection.row_contents import decode_row, row_problems
from rucket.state.rows import applied_position, garbage_since_hlc

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Iterable, Sequence

    from rucket.jobs.reclaiming.reference_audit import ReferenceAudit
    from rucket.ports.index import Row, Snapshot
    from rucket.service.context import ServiceContext

_BATCH_SIZE = 500
_LIST_BATCH_SIZE = 4000
"""The batch is large because each listing may have to scan a whole directory or segment."""

_DEFERRED_BATCHES_PER_STEP = 5
"""Five batches of deferred deletions release about as many blobs as a step can remove."""

GARBAGE_INTERVAL_S = 2.0
ORPHAN_INTERVAL_S = 60 * 60.0
_BLOBS_PER_ORPHAN_INTERVAL = 20_000
"""A pass looks up every blob in the index, so a node with more blobs pauses for longer."""
_ORPHAN_INTERVALS_MAX = 7 * 24
ORPHAN_RETRY_S = 60.0
ORPHAN_AGE_MS_MIN = 60 * 60 * 1000
CANDIDATES_MAX = 200_000
"""Limits the candidate list to about 30 MB of memory."""

_LONG_READ_MS = 10 * 60 * 1000
"""Shorter reads delay garbage collection all the time, and are not reported as a hold."""

_logger = logging.getLogger(__name__)


def garbage_job(
    collect: Callable[[], Awaitable[int]],
    interval_s: float = GARBAGE_INTERVAL_S,
    holds: Callable[[], Iterable[Hold]] = tuple,
) -> Job:
    """Returns the garbage collection job.

    `collect` runs `GarbageCollector.step`, unless a backup has suspended garbage collection.
    """
    return Job(
        name=JobName.GARBAGE,
        step=until_idle(interval_s, collect, awaits_activity=True),
        unit="blobs",
        leader_only=True,
        retry_s=interval_s,
        leader_poll_s=interval_s,
        holds=holds,
    )


def orphans_job(context: ServiceContext, audit: ReferenceAudit | None = None) -> Job:
    """Returns the job that removes this node's orphan blobs."""
    found = Holds()

    async def step() -> StepResult:
        nonlocal found
        holds = Holds()
        page_sizes: list[int] = []
        count = await remove_orphans(context, audit=audit, holds=holds, on_page=page_sizes.append)
        found = holds
        intervals = min(max(1, sum(page_sizes) / _BLOBS_PER_ORPHAN_INTERVAL), _ORPHAN_INTERVALS_MAX)
        return StepResult(0.0 if count else intervals * ORPHAN_INTERVAL_S, count)

    return Job(
        name=JobName.ORPHANS,
        step=step,
        holds=lambda: found,
        unit="blobs",
        retry_s=ORPHAN_RETRY_S,
        retry_s_max=ORPHAN_INTERVAL_S,
        is_periodic=True,
    )


class GarbageCollector:
    """Removes garbage blobs in batches, once no reader can still need them.

    Each pass scans the garbage list once and removes the blobs that became garbage at or before the
    *horizon*, unless a reader has pinned them. The horizon is the index's HLC timestamp or the
    lowest reader watermark, whichever is lower. No pass starts until the horizon advances or a
    reader releases garbage, because all remaining garbage is newer or pinned.

    Args:
        lowest_watermark: Returns the combined watermark of the other processes, or None if there
            is none (`rucket.service.data.open_readers`). This call blocks.
    """

    def __init__(
        self, context: ServiceContext, lowest_watermark: Callable[[], Watermark | None]
    ) -> None:
        self._context = context
        self._lowest_watermark = lowest_watermark
        self._horizon_hlc = 0
        self._pinned: frozenset[BlobId] = frozenset()
        self._pinned_garbage: dict[BlobId, int] = {}  # The time at which each blob became garbage.
        self._position: bytes | None = None  # None between passes
        self._long_read: Hold | None = None
        self._failure: Hold | None = None
        self._has_pass_failed = False

    def holds(self) -> list[Hold]:
        """Returns the reasons why garbage is being kept."""
        return [each for each in (self._failure, self._long_read) if each is not None]

    async def step(self) -> int:
        """Processes some deferred deletions and removes a batch of garbage.

        Returns:
            The number of blobs removed, plus 1 if deferred deletions were processed. The result is
                0 if there is nothing to do.

        Raises:
            CorruptionError: A listed blob is not garbage. Nothing was removed.
        """
        processed = await process_deferred_deletions(self._context)
        for _ in range(_DEFERRED_BATCHES_PER_STEP - 1 if processed else 0):
            if not await process_deferred_deletions(self._context):
                break
        return processed + await self._remove_batch()

    async def _remove_batch(self) -> int:
        if self._position is None and not await self._begin_pass():
            return 0
        while self._position is not None:
            removed = await self._remove_page(self._position)
            if removed:
                return removed
            await self._context.tasks.sleep(0)
        return 0

    async def _begin_pass(self) -> bool:
        # Read the index first. A reader without a watermark yet starts later, with a newer
        # snapshot.
        with self._context.index.snapshot() as snapshot:
            _, applied_hlc = applied_position(snapshot)
        watermark = await self._context.tasks.run_blocking(self._lowest_watermark)
        watermark = watermark or Watermark.at(applied_hlc)
        horizon_hlc, pinned = min(applied_hlc, watermark.hlc), frozenset(watermark.pinned)
        kept_hlcs = [hlc for blob_id, hlc in self._pinned_garbage.items() if blob_id in pinned]
        self._long_read = await self._find_long_read(applied_hlc, horizon_hlc, kept_hlcs)
        has_released = len(kept_hlcs) < len(self._pinned_garbage)
        if horizon_hlc <= self._horizon_hlc and not has_released and self._failure is None:
            return False
        self._horizon_hlc, self._pinned, self._has_pass_failed = horizon_hlc, pinned, False
        self._pinned_garbage = {}
        self._position = b""
        return True

    async def _find_long_read(
        self, applied_hlc: int, horizon_hlc: int, kept_hlcs: Sequence[int]
    ) -> Hold | None:
        def is_long(since_hlc: int) -> bool:
            return physical_ms_of(applied_hlc) - physical_ms_of(since_hlc) > _LONG_READ_MS

        waiting: list[Row] = []
        if is_long(horizon_hlc):
            waiting = await self._context.index.look_up(scan_table, Table.GARBAGE, b"", None, 1)
        if waiting:
            detail = "a lagging node or a stopped process may still need deleted data"
        elif is_long(min(kept_hlcs, default=applied_hlc)):
            detail = f"downloads or copies still need {len(kept_hlcs)} deleted blobs"
        else:
            return None
        return Hold(HoldReason.READS_OPEN, detail)

    async def _remove_page(self, position: bytes) -> int:
        def find(snapshot: Snapshot) -> tuple[list[Row], blob_deletion.Permit]:
            page = snapshot.scan(Table.GARBAGE, position, None, _BATCH_SIZE)
            # Every pass sees the pinned rows again, so they are not verified until their release.
            rows = [row for row in page if row[0] not in self._pinned]
            preload(snapshot, blob_deletion.BLOB_TABLES, (key for key, _ in rows))
            for key, value in rows:
                row = decode_row(Table.GARBAGE, key, value)
                if problems := row_problems(snapshot, Table.GARBAGE, row):
                    raise CorruptionError(
                        f"the garbage list entry for blob {key.hex()}", problems[0]
                    )
            listed = (BlobId(key) for key, _ in rows)
            permit = blob_deletion.permit_garbage(snapshot, listed, self._horizon_hlc, self._pinned)
            return page, permit

        rows, permit = await self._context.index.query(find)
        for key, value in rows:
            if key in self._pinned:
                self._pinned_garbage[BlobId(key)] = garbage_since_hlc(value)
        removed = await self._remove(permit) if permit.blob_ids else 0
        self._position = rows[-1][0] + b"\0" if len(rows) == _BATCH_SIZE else None
        if self._position is None and not self._has_pass_failed:
            self._failure = None
        return removed

    async def _remove(self, permit: blob_deletion.Permit) -> int:
        """Removes garbage from the devices that work. Returns the number of blobs removed."""
        context = self._context
        # A power failure must not restore rows that reference these blobs.
        await context.commits.sync()
        removed: list[BlobId] = []
        permits = permit.by_device(context.blobs.device_of)

        async def remove_from(device: int) -> None:
            on_device = permits[device]
            deletion = context.tasks.run_cacheable_on_device(
                device, blob_deletion.remove, context.blobs, on_device
            )
            try:
                await context.tasks.await_device(device, deletion)
            except DeviceError as error:
                detail = f"cannot free the space used by deleted blobs at the moment: {error}"
                if self._failure is None:
                    _logger.warning("%s", detail)
                self._failure, self._has_pass_failed = Hold(HoldReason.FAILING, detail), True
            else:
                removed.extend(on_device.blob_ids)

        # Each deletion may need a seek, and clients write to all devices at the same time.
        await for_each_concurrently(context.tasks, permits, remove_from, len(permits))
        if removed:
            commit_id = new_commit_id(context)
            await context.commits.commit(ForgetGarbage(commit_id, tuple(removed)))
        return len(removed)


async def remove_orphans(
    context: ServiceContext,
    candidates_max: int = CANDIDATES_MAX,
    audit: ReferenceAudit | None = None,
    holds: Holds | None = None,
    on_page: Callable[[int], None] = lambda _: None,
) -> int:
    """Scans this node's blobs once and deletes the local replicas of orphans.

    Args:
        candidates_max: Approximate number of candidates to keep in memory. Each batch of candidates
            needs a search of all rows.
        audit: Replaces that search with a scan that all nodes share, unless the scan finds damage.
        holds: Receives the reasons why orphans are kept.
        on_page: Receives the number of blobs in each page of the listing.

    Returns:
        The number of blobs removed.

    Raises:
        HeldError: The metadata database may have lost the commits that reference the blobs.
    """
    holds = Holds() if holds is None else holds
    removed = 0
    after: BlobId | None = None
    candidates: list[BlobId] = []
    while found := await context.tasks.run_blocking(
        context.blobs.list_ids, after, _LIST_BATCH_SIZE
    ):
        after = found[-1][0]
        on_page(len(found))
        cutoff_ms = context.clock.wall_ms() - ORPHAN_AGE_MS_MIN
        old = [blob_id for blob_id, written_ms in found if written_ms < cutoff_ms]
        for start in range(0, len(old), _BATCH_SIZE):
            candidates += await context.index.offload(
                _untracked_blobs, context, old[start : start + _BATCH_SIZE]
            )
            await context.tasks.sleep(0)
        if len(candidates) >= candidates_max:
            await _catch_up(context)
            removed += await _remove_unreferenced(context, candidates, audit, holds)
            candidates = []
    if candidates:
        await _catch_up(context)
        removed += await _remove_unreferenced(context, candidates, audit, holds)
    return removed


async def _catch_up(context: ServiceContext) -> None:
    """Waits until the index has caught up, so that it includes references committed elsewhere."""
    if context.cluster is not None:
        await context.cluster.read_barrier()
    if (hold := await database_hold(context)) is not None:
        raise HeldError(hold.reason, hold.detail)


def _untracked_blobs(context: ServiceContext, blob_ids: Sequence[BlobId]) -> list[BlobId]:
    """Returns the blobs that have no reference count and are not on the garbage list."""
    with context.index.snapshot() as snapshot:
        return blob_deletion.filter_unknown(snapshot, blob_ids)


async def _remove_unreferenced(
    context: ServiceContext, blob_ids: Sequence[BlobId], audit: ReferenceAudit | None, holds: Holds
) -> int:
    """Removes the given blobs unless a row references them.

    If any row is unreadable, all of the blobs are kept.
    """
    search = BlobUserSearch(context.index, blob_ids)
    needs_search = audit is None or not await audit.confirm_counts()
    while needs_search and not search.is_complete:
        await context.index.offload(search.scan_next)
        await context.tasks.sleep(0)
    for blob_id, users in search.users.items():
        _logger.error(
            "blob %s is used by %s but has no reference count, so the index is damaged. Run "
            "`rucket verify`",
            blob_id.hex(),
            ", ".join(map(str, users)),
        )
    if search.has_unreadable_rows:
        _logger.error(
            "%d blobs that appear to be orphaned were not deleted, because some index rows are "
            "unreadable. Run `rucket verify`",
            len(blob_ids),
        )
        detail = "unreadable index rows may reference the blobs that appear to be orphaned"
        holds.add(Hold(HoldReason.INDEX_DAMAGED, detail))
        return 0
    removed = 0
    for start in range(0, len(blob_ids), _BATCH_SIZE):
        # The search is slow, so its result may be outdated.
        batch = await context.index.offload(
            _untracked_blobs, context, blob_ids[start : start + _BATCH_SIZE]
        )
        unreferenced = [blob_id for blob_id in batch if blob_id not in search.users]
        if unreferenced:
            removed += await _abandon(context, unreferenced)
    return removed


async def _abandon(context: ServiceContext, blob_ids: Sequence[BlobId]) -> int:
    """Commits a command that forbids future references to the blobs, and then deletes the blobs
    that are still unreferenced. Returns the number of blobs deleted.
    """
    command = AbandonBlobs(new_commit_id(context), tuple(blob_ids))
    outcome = committed(await context.commits.commit(command))
    permit = await context.index.query(blob_deletion.permit_orphans, blob_ids, outcome.hlc)
    await context.commits.sync()  # A power failure must not undo the state in the snapshot.
    await context.tasks.run_blocking(blob_deletion.remove, context.blobs, permit)
    return len(permit.blob_ids)


async def process_deferred_deletions(context: ServiceContext) -> int:
    """Commits a batch of deferred deletions (`rucket.state.versions.deferred_deletions`).

    Returns:
        1 if any deletions were processed, in which case more may remain. Otherwise 0.
    """
    if not await context.index.look_up(scan_table, Table.LEFTOVERS, b"", None, 1):
        return 0
    command = ClearLeftovers(new_commit_id(context))
    return int(committed(await context.commits.commit(command)).existed)
