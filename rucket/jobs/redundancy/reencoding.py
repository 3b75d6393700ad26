"""Re-encoding: rewrites blobs whose erasure coding no longer matches the nodes of the cluster.

The job handles blobs that have too many fragments for the number of nodes ("too wide"). Once the
cluster is stable, it also handles blobs that would benefit from more fragments ("too narrow"). It
scans all rows once to check that the result fits on the disks. A second scan then does the
following for each affected extent:

1. Write a copy of the extent, as if it were a new object.
2. Wait until the copy is as redundant as the original.
3. Commit `MoveExtent`, which applies only if the row is unchanged. The original becomes garbage.

The data, whether encrypted or not, and all metadata stay the same. Rows that share a blob also
share its copy. Each extent is committed separately, so a restart or a new leader repeats almost no
work. The job keeps checking for blobs to re-encode, at increasing intervals. The early checks find
blobs that were being written while the cluster was changing, and the later checks retry unreadable
blobs.
"""

from __future__ import annotations

import logging
from collections import OrderedDict, defaultdict
from functools import partial
from itertools import islice
from typing import TYPE_CHECKING, Final, NamedTuple, Protocol

from rucket.jobs.pacing.throttle import Pacer
from rucket.jobs.reclaiming.compaction import referenced_blobs
from rucket.jobs.redundancy.uncollected import UncollectedBlobs
from rucket.jobs.runner import Job, StepResult, no_work
from rucket.model.errors import (
    CorruptionError,
    DeviceUnavailableError,
    OperatingError,
    UnknownFormatError,
)
from rucket.model.identifiers.slot_ids import layout_of
from rucket.model.jobs.holds import Hold, HoldReason
from rucket.model.names import BlobId
from rucket.model.records import Conflict, Content, Extent, ObjectMetadata
from rucket.ports.index import Table
from rucket.ports.jobs import JobName
from rucket.ports.tasks import for_each_concurrently
from rucket.service.commits import new_commit_id
from rucket.service.s3.content_moving import copy_extent
from rucket.service.s3.ingest import commit_new_blobs, discard
from rucket.state.commands import MoveExtent
from rucket.state.inspection.row_contents import extents_of, read_full_row
from rucket.state.inspection.row_scan import read_rows
from rucket.state.outcomes import Committed
from rucket.state.rows import UPLOAD, key_of_upload_row, parts_range, reference_count

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from rucket.jobs.pacing.governor import Governor
    from rucket.jobs.pacing.throttle import Throttle
    from rucket.model.identifiers.slot_ids import StripeLayout
    from rucket.observe.metrics.repair_metrics import RepairMetrics
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext
    from rucket.state.inspection.row_contents import DecodedRow

SCAN_INTERVAL_S_MIN: Final = 30.0
SCAN_INTERVAL_S_MAX: Final = 60 * 60.0
"""The interval between checks doubles after each check, up to this limit."""

REDUNDANCY_WAIT_S_MAX: Final = 60.0
"""How long to wait for the nodes to store a copy."""

RETRY_S: Final = 10.0
_UNREADABLE: Final = (CorruptionError, UnknownFormatError)

_CHANGE_POLL_INTERVAL_S: Final = 1.0
_REDUNDANCY_POLL_INTERVAL_S: Final = 0.1
_ROWS_PER_SNAPSHOT: Final = 100
_CANDIDATES_MAX: Final = 1000
_COPIES_MAX: Final = 10_000
_BLOBS_PER_STEP: Final = 1000
_LOW_SPACE: Final = Hold(
    HoldReason.LOW_SPACE, "the remaining disk space of some nodes is kept for clients"
)
_AWAITS_GARBAGE: Final = Hold(
    HoldReason.LOW_SPACE, "the garbage job has not removed the blobs that were already re-encoded"
)


_logger = logging.getLogger(__name__)


class LayoutCheck(Protocol):
    """Checks the stripe layout of blobs against the nodes of the cluster."""

    @property
    def prefix(self) -> bytes:
        """The ID prefix of all erasure-coded blobs."""
        ...

    @property
    def nodes(self) -> object:
        """An opaque value that changes only when the cluster's nodes change."""
        ...

    def is_too_wide(self, blob_id: bytes) -> bool:
        """Returns whether a blob is at risk, or has more fragments per node than is now allowed."""
        ...

    def is_at_risk(self, blob_id: bytes) -> bool:
        """Returns whether a blob has too many fragments to spread safely across the cluster's nodes
        and failure domains.
        """
        ...

    def is_as_safe(self, blob_id: BlobId, other_id: BlobId) -> bool:
        """Returns whether the first blob may replace the second blob. This call blocks.

        The first blob must be complete. If the second blob is at risk, the first blob only needs
        as many spare replicas or fragments, and must survive the loss of as many nodes.
        """
        ...


class Widening(Protocol):
    """Decides which blobs should be re-encoded with more fragments, and when that may happen."""

    def stable_period(self) -> object | None:
        """Returns a value that identifies the cluster's current period of stability, or None if
        blobs must not be re-encoded with more fragments yet.

        Call this regularly, because each call also samples the state of the nodes.
        """
        ...

    def is_too_narrow(self, extent: Extent) -> bool:
        """Whether the extent would use less space or tolerate more failures if rewritten now."""
        ...

    def has_capacity(self, *, is_at_risk: bool) -> bool:
        """Whether the space budget allows a copy, which coexists with the old blob for a while.

        This call blocks.

        Args:
            is_at_risk: Whether the blob has too many fragments to be spread safely.
        """
        ...


class RewriteSpace(Protocol):
    """Decides whether the disks have space for a rewrite. Only `shortage` blocks."""

    def shortage(self, sizes: Mapping[StripeLayout | None, float], step_bytes: int) -> str:
        """Describes the space that a whole rewrite lacks. Returns an empty string if it fits.

        Args:
            sizes: The size of the data to rewrite, by its current layout. None means replicas.
            step_bytes: The size of the smallest extent.
        """
        ...

    def window_bytes(self) -> float:
        """Returns how much data may be copied before the originals have been collected."""
        ...

    def fits(self, size_bytes: int) -> bool:
        """Returns whether there is space for the copy of one extent."""
        ...

    def device_for(self, size_bytes: int) -> int | None:
        """Returns the device to pass to `Blobs.create` for the copy of an extent."""
        ...


class _Candidate(NamedTuple):
    """An extent that needs re-encoding, and the row that references it.

    Attributes:
        user_count: How many references share the extent's blob. It is 1 unless a plan needs it.
    """

    table: Table
    row_key: bytes
    extent: Extent
    storage_class: str
    user_count: int = 1


class ReencodeJob:
    """Re-encodes the blobs of a cluster in steps. Runs on the leader.

    Args:
        bytes_per_s_max: The rate limit for copying. If it is 0, `governor` sets the pace.
        throttle: The I/O budget shared with other jobs.
        widening: Decides when blobs are re-encoded with more fragments. None disables this.
        space: Plans each rewrite. None means that only `widening` checks the free space.

    Attributes:
        has_widened: Whether the last scan for narrow blobs has found none that can be rewritten.
    """

    def __init__(
        self,
        context: ServiceContext,
        layout_check: LayoutCheck,
        observer: RepairMetrics,
        bytes_per_s_max: int,
        throttle: Throttle | None = None,
        *,
        widening: Widening | None = None,
        governor: Governor | None = None,
        space: RewriteSpace | None = None,
    ) -> None:
        self.has_widened = False
        self._space = space
        self._uncollected = None if space is None else UncollectedBlobs(context, space.window_bytes)
        self._planned: defaultdict[StripeLayout | None, float] | None = None
        self._smallest_bytes = 0
        self._widening = widening
        self._widening_period: object | None = None
        self._is_widening = False
        self._has_skipped = False
        self._failure: Hold | None = None
        self._has_scan_failed = False
        self._context = context
        self._layout_check = layout_check
        self._observer = observer
        self._pacer = Pacer(context.clock, bytes_per_s_max, throttle, governor)
        self._governor = None if bytes_per_s_max else governor
        self._copies: OrderedDict[Extent, Extent] = OrderedDict()
        self._candidates: Iterator[_Candidate | None] | None = None
        self._nodes: object = None
        self._remaining_count = 0
        self._has_changed = False
        self._pause_s = SCAN_INTERVAL_S_MIN
        self._next_s = float("-inf")

    def job(self) -> Job:
        """Returns the re-encoding job."""
        return Job(
            name=JobName.RE_ENCODING,
            step=self.step,
            leader_only=True,
            yields=True,
            retry_s=RETRY_S,
            corruption_retry_s=RETRY_S,
            stand_by=self.reset,
            run_now=self._scan_soon,
            holds=lambda: () if self._failure is None else (self._failure,),
        )

    def _scan_soon(self) -> None:
        self._next_s, self._pause_s = float("-inf"), SCAN_INTERVAL_S_MIN

    def reset(self) -> None:
        """Discards the scan state while another node is the leader."""
        self._candidates, self._nodes, self._widening_period = None, None, None
        self._failure, self.has_widened = None, False
        self._report_remaining(0)

    async def step(self) -> StepResult:
        """Performs a bounded amount of scanning, or re-encodes a few blobs at the same time.

        Raises:
            OperatingError: A blob cannot be read, written or committed. The next step skips the
                blob.
        """
        if self._nodes != self._layout_check.nodes:
            self._nodes, self._candidates = self._layout_check.nodes, None
            self._scan_soon()
        period = None if self._widening is None else self._widening.stable_period()
        if period != self._widening_period:
            self._widening_period, self._is_widening = period, period is not None
            self._scan_soon()
            self._candidates, self.has_widened = None, False
        if self._candidates is None:
            if self._context.clock.monotonic_s() < self._next_s:
                return no_work(_CHANGE_POLL_INTERVAL_S)
            await self._poll()
            return StepResult(0.0)
        return StepResult(await self._continue_scan())

    async def _continue_scan(self) -> float:
        """Handles the next candidates, and returns the pause after the step."""
        assert self._candidates is not None, "a scan is in progress"
        started_s = self._context.clock.monotonic_s()
        try:
            concurrency = 1 if self._governor is None else self._governor.concurrency
            found = await self._take(self._candidates, concurrency)
            if self._planned is not None and (found or await self._start_if_it_fits()):
                return self._count(found, started_s)
        except OperatingError:
            self._has_skipped = True  # The error has ended the scan early.
            self._planned = None
            raise
        if not found:
            self._candidates = None
            self._failure = self._failure if self._has_scan_failed else None
            self.has_widened |= self._is_widening and not (self._has_skipped or self._has_changed)
            # Rows can move behind a scan, so widening continues until a scan finds nothing.
            self._is_widening = self._is_widening and (self._has_skipped or self._has_changed)
            if self._has_changed:  # More work may have appeared during the scan.
                self._scan_soon()
            return 0.0
        # Pausing for as long as the step took limits the job to a 50% duty cycle.
        candidates = [each for each in found if each is not None]
        if not candidates:
            return self._context.clock.monotonic_s() - started_s
        # If an exception interrupts the work on these extents, a later scan tries them again.
        had_skipped, self._has_skipped = self._has_skipped, True
        # Rows that share an extent take turns, so that they also share its copy.
        by_extent: dict[Extent, list[_Candidate]] = {}
        for candidate in candidates:
            if await self._may_rewrite(candidate) and await self._has_room(candidate, by_extent):
                by_extent.setdefault(candidate.extent, []).append(candidate)
            else:
                had_skipped = True
        await for_each_concurrently(
            self._context.tasks, by_extent.values(), self._reencode_all, concurrency
        )
        self._has_skipped = had_skipped
        return 0.0

    def _count(self, found: list[_Candidate | None], started_s: float) -> float:
        """Adds the findings of the first scan to the plan, and returns the pause after the step."""
        for each in filter(None, found):
            assert self._planned is not None, "only the first scan is counted"
            size_bytes = each.extent.size_bytes
            self._planned[layout_of(each.extent.blob_id)] += size_bytes / each.user_count
            self._smallest_bytes = min(self._smallest_bytes or size_bytes, size_bytes)
        return self._context.clock.monotonic_s() - started_s

    async def _start_if_it_fits(self) -> bool:
        """Ends the first scan. Returns whether the second scan has started."""
        sizes, self._planned = self._planned, None
        if not sizes or self._space is None:
            return False
        run = self._context.tasks.run_blocking
        if shortage := await run(self._space.shortage, sizes, self._smallest_bytes):
            detail = f"the re-encoded objects would not fit: {shortage}"
            self._failure = Hold(HoldReason.LOW_SPACE, detail)
            self._has_scan_failed = self._has_skipped = True
            return False
        self._candidates = self._find_candidates()
        return True

    async def _has_room(self, candidate: _Candidate, batch: Mapping[Extent, object]) -> bool:
        """Waits until a copy fits beside the copies of `batch`. Returns False if it does not."""
        extent = candidate.extent
        if self._space is None or self._uncollected is None:
            return True
        if extent in batch or extent in self._copies:
            return True
        size_bytes = extent.size_bytes + sum(each.size_bytes for each in batch)
        if not await self._uncollected.await_window(size_bytes):
            self._failure, self._has_scan_failed = _AWAITS_GARBAGE, True
            return False
        if not await self._uncollected.await_space(partial(self._space.fits, size_bytes)):
            self._failure, self._has_scan_failed = _LOW_SPACE, True
            return False
        return True

    async def _reencode_all(self, candidates: list[_Candidate]) -> None:
        for candidate in candidates:
            try:
                with self._context.readers.begin():
                    await self._reencode(candidate)
            except OperatingError as error:
                self._record_failure(candidate, error)
                raise

    def _record_failure(self, candidate: _Candidate, error: OperatingError) -> None:
        """Keeps the failure visible until a whole scan has succeeded."""
        detail = f"cannot re-encode blob {candidate.extent.blob_id.hex()}: {error}"
        self._failure, self._has_scan_failed = Hold(HoldReason.FAILING, detail), True

    async def _take[T](self, scan: Iterator[T], count: int) -> list[T]:
        """Returns the next items of an iterator that reads large tables."""
        return await self._context.index.offload(lambda: list(islice(scan, count)))

    async def _may_rewrite(self, candidate: _Candidate) -> bool:
        is_too_wide = self._layout_check.is_too_wide(candidate.extent.blob_id)
        if self._widening is None or not (is_too_wide or self._is_widening):
            return is_too_wide
        is_at_risk = self._layout_check.is_at_risk(candidate.extent.blob_id)
        has_capacity = partial(self._widening.has_capacity, is_at_risk=is_at_risk)
        if await self._context.tasks.run_blocking(has_capacity):
            return True
        self._failure, self._has_scan_failed = _LOW_SPACE, True
        return False

    def _is_too_narrow(self, extent: Extent) -> bool:
        return self._widening is not None and self._widening.is_too_narrow(extent)

    def _needs_rewrite(self, extent: Extent) -> bool:
        if self._layout_check.is_too_wide(extent.blob_id):
            return True
        return self._is_widening and self._is_too_narrow(extent)

    async def _poll(self) -> None:
        """Counts the blobs that have too many fragments, and starts a scan if there is work to
        do.
        """
        count = 0
        blob_ids = referenced_blobs(self._context.index, self._layout_check.prefix)
        while page := await self._take(blob_ids, _BLOBS_PER_STEP):
            count += sum(map(self._layout_check.is_too_wide, page))
            if len(page) == _BLOBS_PER_STEP:
                await self._context.tasks.sleep(0)
        self._report_remaining(count)
        self._next_s = self._context.clock.monotonic_s() + self._pause_s
        self._pause_s = min(2 * self._pause_s, SCAN_INTERVAL_S_MAX)
        self._has_changed = self._has_skipped = self._has_scan_failed = False
        if count:
            _logger.info(
                "re-encoding %d blobs, because their fragments no longer fit the cluster's nodes, "
                "disks or placement settings",
                count,
            )
        if count or self._is_widening:
            self._planned = None if self._space is None else defaultdict(float)
            self._smallest_bytes = 0
            self._candidates = self._find_candidates()
        else:
            self._failure = None

    def _report_remaining(self, remaining_count: int) -> None:
        self._remaining_count = remaining_count
        self._observer.is_unfit(remaining_count)

    # --- Scanning

    def _find_candidates(self) -> Iterator[_Candidate | None]:
        """Yields all extents that need re-encoding. Yields None periodically so that other tasks
        can run.
        """
        for table in (Table.OBJECTS, Table.OBJECT_VERSIONS, Table.CONFLICTS):
            yield from self._search(table, b"", None)
        position: bytes | None = b""
        while position is not None:
            with self._context.index.snapshot() as snapshot:
                read = read_rows(snapshot, Table.UPLOADS, position, None, _ROWS_PER_SNAPSHOT)
            for key, value in read.rows:
                try:
                    storage_class = UPLOAD.decode(value).template.storage_class
                except _UNREADABLE:
                    continue
                start, stop = parts_range(key_of_upload_row(key)[1])
                yield from self._search(Table.PARTS, start, stop, storage_class)
            position = read.position

    def _search(
        self, table: Table, start: bytes, stop: bytes | None, storage_class: str = ""
    ) -> Iterator[_Candidate | None]:
        """Scans a range of rows and yields the extents that need re-encoding.

        Damaged rows are left to the scrubber.
        """
        position: bytes | None = start
        while position is not None:
            found: list[_Candidate] = []
            with self._context.index.snapshot() as snapshot:
                read = read_rows(snapshot, table, position, stop, _ROWS_PER_SNAPSHOT)
                position = read.position
                for key, value in read.rows:
                    row = _try_read_row(snapshot, table, key, value)
                    if row is None:
                        continue
                    affected = dict.fromkeys(filter(self._needs_rewrite, extents_of(row)))
                    row_class = storage_class or _class_of(row)
                    found += [
                        _Candidate(table, key, each, row_class, self._user_count(snapshot, each))
                        for each in affected
                    ]
                    if len(found) >= _CANDIDATES_MAX:
                        position = key + b"\0"
                        break
            yield from found
            yield None

    def _user_count(self, snapshot: Snapshot, extent: Extent) -> int:
        return 1 if self._planned is None else max(1, reference_count(snapshot, extent.blob_id))

    def _is_still_referenced(self, candidate: _Candidate) -> bool:
        """Returns whether the row still references the extent that the scan found."""
        with self._context.index.snapshot() as snapshot:
            value = snapshot.get(candidate.table, candidate.row_key)
            if value is None:
                return False
            row = _try_read_row(snapshot, candidate.table, candidate.row_key, value)
            return row is not None and candidate.extent in extents_of(row)

    # --- Rewriting

    async def _reencode(self, candidate: _Candidate) -> None:
        existing_copy = self._copies.get(candidate.extent)
        if existing_copy is not None:
            outcome = await self._context.commits.commit(
                self._move(candidate, existing_copy, is_shared=True)
            )
            if isinstance(outcome, Committed):
                self._has_changed = True
                await self._record_copy(candidate, existing_copy)
                return
            self._copies.pop(candidate.extent, None)
        if not await self._context.index.resolve(self._is_still_referenced, candidate):
            self._has_changed = True
            return
        try:
            moved = await self._copy(candidate)
        except FileNotFoundError as error:
            _logger.info("cannot re-encode blob %s: %s", candidate.extent.blob_id.hex(), error)
            return
        except CorruptionError as error:
            _logger.error(  # noqa: TRY400 -- the message says it all
                "blob %s cannot be re-encoded because it is unreadable: %s. "
                "`rucket cluster lost-objects` lists the unrecoverable objects",
                candidate.extent.blob_id.hex(),
                error,
            )
            self._record_failure(candidate, error)
            return
        command = self._move(candidate, moved, is_shared=False)
        outcome = await commit_new_blobs(self._context, command, Content(extents=(moved,)))
        self._has_changed = True
        if isinstance(outcome, Committed):
            self._observer.refitted(moved.size_bytes)
            await self._record_copy(candidate, moved)

    async def _copy(self, candidate: _Candidate) -> Extent:
        """Copies an extent and waits until the copy is redundant enough to replace the original."""
        context = self._context
        self._pacer.start()
        extent = candidate.extent
        device = None if self._space is None else self._space.device_for(extent.size_bytes)
        moved = await copy_extent(
            context, extent, candidate.storage_class, self._pacer.pause_s, device
        )
        try:
            self._require_improvement(candidate.extent, moved)
            await self._await_redundancy(BlobId(moved.blob_id), BlobId(candidate.extent.blob_id))
        except BaseException:
            await discard(context, Content(extents=(moved,)))
            raise
        return moved

    def _require_improvement(self, extent: Extent, moved: Extent) -> None:
        """Raises an error if a blob needed more fragments but its new copy still has too few.

        This can happen because writes fall back to replicas when nodes fail. Such a copy must not
        replace a healthy blob.
        """
        if not self._layout_check.is_too_wide(extent.blob_id) and self._is_too_narrow(moved):
            raise DeviceUnavailableError(
                f"blob {extent.blob_id.hex()} cannot be re-encoded now, because too few nodes "
                "can store its new fragments. Re-encoding will be retried"
            )

    async def _await_redundancy(self, blob_id: BlobId, other_id: BlobId) -> None:
        tasks, clock = self._context.tasks, self._context.clock
        deadline_s = clock.monotonic_s() + REDUNDANCY_WAIT_S_MAX
        while not await tasks.run_blocking(self._layout_check.is_as_safe, blob_id, other_id):
            if clock.monotonic_s() >= deadline_s:
                raise DeviceUnavailableError(
                    f"the re-encoded replacement for blob {other_id.hex()} was stored on too few "
                    "nodes"
                )
            await tasks.sleep(_REDUNDANCY_POLL_INTERVAL_S)

    def _move(self, candidate: _Candidate, moved: Extent, *, is_shared: bool) -> MoveExtent:
        return MoveExtent(
            commit_id=new_commit_id(self._context),
            table=candidate.table,
            row_key=candidate.row_key,
            extent=candidate.extent,
            moved=moved,
            shares_blobs=is_shared,
        )

    async def _record_copy(self, candidate: _Candidate, moved: Extent) -> None:
        """Records that a row now references the copy. Other rows that share the original blob reuse
        the copy.
        """
        is_needed = await self._context.index.look_up(reference_count, candidate.extent.blob_id) > 0
        if not is_needed:
            if self._uncollected is not None:
                self._uncollected.add(candidate.extent)
            self._copies.pop(candidate.extent, None)
            self._report_remaining(max(0, self._remaining_count - 1))
            return
        self._copies[candidate.extent] = moved
        if len(self._copies) > _COPIES_MAX:
            self._copies.popitem(last=False)


def _try_read_row(snapshot: Snapshot, table: Table, key: bytes, value: bytes) -> DecodedRow | None:
    try:
        return read_full_row(snapshot, table, key, value)
    except _UNREADABLE:
        return None


def _class_of(row: DecodedRow) -> str:
    """Returns the storage class of a version's data."""
    metadata = row.value.metadata if isinstance(row.value, Conflict) else row.value
    assert isinstance(metadata, ObjectMetadata), "only objects have this attribute"
    return metadata.storage_class
