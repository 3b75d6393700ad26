"""The scrubber, which reads all stored data in the background and reports damage.

::

    ROWS, table by table ──> BLOBS, by ID ──> RESTING until the next cycle is due ──> ROWS …

A cycle first checks the structure of the index, because structural damage may hide rows. Every row
must have a valid checksum, decode correctly and be consistent with related rows, such as reference
counts and bucket counters. Every referenced blob must exist and pass all block checksums. A
cluster node verifies only the blobs that it holds.

Each step performs a bounded amount of work in a worker thread and holds a snapshot only while it
reads rows. The pause that a step returns enforces the rate limit. A persisted cursor lets a cycle
resume after a restart.

An unreadable blob may have just been deleted, so it is reported only if a fresh snapshot still
references it. A blob that fails verification twice in a row is quarantined. If other nodes or
regions may have the data, the blob also stays in use until its replacement is durable.

Damage in the index is reported to `IndexRepairer`, which rebuilds the index.
"""

from __future__ import annotations

import json
import logging
from contextlib import closing, suppress
from dataclasses import asdict, dataclass, replace
from typing import TYPE_CHECKING, Final, Protocol

from rucket.jobs.pacing.concurrent_steps import CONCURRENCY_MAX, advance_concurrently
from rucket.jobs.pacing.throttle import pause_s
from rucket.jobs.runner import Cycles, Job, StepResult, no_work
from rucket.jobs.scrubbing.blob_scrubbing import (
    RANDOM_OFFSET_BYTES,
    ParallelPage,
    ReferencedBlobs,
    key_at_fraction,
    scrub_blobs,
    scrub_unlisted,
    verify_blob,
)
from rucket.jobs.scrubbing.blob_users import find_blob_users
from rucket.jobs.scrubbing.row_scrubbing import scrub_rows
from rucket.jobs.scrubbing.scrub_findings import Finding, FindingKind, ScrubStepResult
from rucket.jobs.scrubbing.scrub_pace import ScrubPace, ScrubRate
from rucket.model.errors import (
    CorruptionError,
    DeviceError,
    OperatingError,
    StorageFullError,
    UnknownFormatError,
)
from rucket.model.identifiers.slot_ids import blob_of
from rucket.model.jobs.scrub_cursor import ScrubCursor, ScrubStage
from rucket.ports.index import Table
from rucket.ports.jobs import JobCycle, JobName

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Iterator, Sequence

    from rucket.jobs.scrubbing.blob_scrubbing import BlobsToScrub
    from rucket.model.names import BlobId
    from rucket.observe.metrics.job_metrics import ScrubMetrics
    from rucket.ports.blobs import BlobSource
    from rucket.ports.clock import Clock
    from rucket.ports.index import IndexReader
    from rucket.ports.tasks import Tasks
    from rucket.state.inspection.blob_users import BlobUser

__all__ = ["ScrubPace", "ScrubPorts", "Scrubber"]

QUARANTINE_REPORT_FORMAT_VERSION: Final = 1
SEARCHES_PER_CYCLE_MAX: Final = 100
"""Maximum number of times per cycle that the scrubber searches for the objects that use damaged
blobs. Each search reads all rows.
"""

PARALLEL_BYTES_PER_S_MIN: Final = 64 * 1024 * 1024
"""From this rate on, the devices are read in parallel, because one hard disk may be too slow."""

_PARALLEL_STEP_S: Final = 0.25
_RETRY_S: Final = 60.0
_SAVE_INTERVAL_S: Final = 30.0
_IDLE_S_MAX: Final = 60.0
_MS_PER_S: Final = 1000
_ROWS_SHARE: Final = 0.2
_BLOB_PREFIX_SIZE_BYTES: Final = 4
_ADVICE: Final = (
    "This node has no other replica. Upload the object again, or restore it from a backup. "
    "Blocks with valid checksums are still intact, and `rucket inspect blob FILE` lists them. "
    "If you move the file back to its original path, you can read those blocks with range "
    "requests."
)
_ADVICE_IN_CLUSTER: Final = (
    "This node will fetch a new replica or fragment from the other nodes. Keep this file until "
    "`rucket cluster list-nodes` shows nothing missing."
)
_ADVICE_IN_REGION: Final = (
    "This region will fetch the data from another region. Keep this file until `rucket geo verify` "
    "reports that the regions are equal."
)

_logger = logging.getLogger(__name__)


class CursorStore(Protocol):
    """Persists the cursor across restarts. All calls block."""

    def load(self) -> ScrubCursor | None:
        """Returns the last saved cursor, or None if no cursor has been saved."""
        ...

    def save(self, cursor: ScrubCursor) -> None:
        """Saves the cursor."""
        ...


class Quarantine(Protocol):
    """The quarantine of damaged blobs. All calls block."""

    def holds(self, blob_id: BlobId) -> bool:
        """Returns whether a blob is in quarantine."""
        ...

    def isolate(self, blob_id: BlobId, report: bytes) -> str:
        """Moves a blob into quarantine, stores `report` beside it, and returns the new path.

        Raises:
            FileNotFoundError: The blob no longer exists.
        """
        ...

    def preserve(self, blob_id: BlobId, report: bytes) -> str:
        """Like `isolate`, but the blob also stays in use."""
        ...

    def blob_ids(self) -> list[BlobId]:
        """Returns the blobs in quarantine."""
        ...


class IndexRepairer(Protocol):
    """Repairs the index. Its methods block."""

    @property
    def needs_check(self) -> bool:
        """Whether the index has been rebuilt and has not been checked since."""
        ...

    def report_damage(self) -> str:
        """Records that the index is damaged. Returns a sentence that describes the next step."""
        ...

    def report_clean(self) -> None:
        """Records that a complete check of the index has found no damage."""
        ...


@dataclass(frozen=True, slots=True)
class ScrubPorts:
    """The dependencies of a scrubber.

    Attributes:
        index: A dedicated reader, because the scrubber uses it in worker threads.
        index_problems: Checks the index for structural damage, which may hide rows. This call
            blocks.
        blobs: All blobs on this node.
        whole_blobs: The blobs that this node stores at full size, as opposed to fragments. None
            means all blobs.
        replace: Requests a new replica or fragment for a damaged blob, without blocking. None
            if no other node has the data.
        start_fraction: How far into the list of blobs the scan starts, from 0 to 1. The blobs
            before that point are scrubbed last. Nodes use different values, so that they do not
            read the replicas of a blob at the same time.
        index_repair: Repairs a damaged index. If None, the damage is only reported.
        held: Lists the blobs stored on this cluster node. If None, all referenced blobs are
            scrubbed.
        may_be_unlisted: Returns whether a damaged blob could be missing from the `held` listing.
            The row scan reports such a blob if it cannot be opened.
        device_of: Returns the device that probably holds a blob. None if there is only one device.
        scans_rows: Returns whether a new cycle includes the rows. Another node may verify them.
        report_losses: Durably records unreadable blobs, so that they are fetched from another
            region if necessary. None if there is no other region.
        verify_summaries: Starts a check of the segments' summaries, which precedes each cycle. The
            iterator blocks, and yields the cost of each step in bytes.
    """

    index: IndexReader
    index_problems: Callable[[], list[str]]
    blobs: BlobSource
    tasks: Tasks
    clock: Clock
    cursors: CursorStore
    quarantine: Quarantine
    observer: ScrubMetrics
    whole_blobs: BlobSource | None = None
    replace: Callable[[BlobId], None] | None = None
    start_fraction: float = 0.0
    index_repair: IndexRepairer | None = None
    held: BlobsToScrub | None = None
    may_be_unlisted: Callable[[BlobId], bool] = lambda _: False
    device_of: Callable[[BlobId], int] | None = None
    scans_rows: Callable[[], bool] = lambda: True
    report_losses: Callable[[Sequence[BlobId]], Awaitable[None]] | None = None
    verify_summaries: Callable[[], Iterator[int]] | None = None


class Scrubber:
    """Verifies all stored data in repeating cycles of small steps."""

    def __init__(self, ports: ScrubPorts, pace: ScrubPace) -> None:
        self._ports = ports
        self._pace = pace
        self._cursor: ScrubCursor | None = None
        self._saved_at_s = 0.0
        self._search_count = 0
        self._summary_check: Iterator[int] | None = None
        self._page: ParallelPage | None = None
        self._rate = ScrubRate(pace, ports.index, ports.tasks, ports.clock)
        self._last_duration_s = 0.0
        self._last_error_count: int | None = None
        # Whether this process has verified all rows so far without finding damage.
        self._is_index_clean = False

    def job(self) -> Job:
        """Returns the scrub job."""
        return Job(
            name=JobName.SCRUB,
            step=self.step,
            retry_s=_RETRY_S,
            corruption_retry_s=_RETRY_S,
            run_now=self.start_next_cycle,
            cycles=self.cycles,
        )

    def cycles(self) -> Cycles:
        """Returns the last complete cycle, and the start of the next unless a cycle is running."""
        if (cursor := self._cursor) is None:
            return Cycles()
        next_ms = None
        if cursor.stage is ScrubStage.RESTING:
            self._last_error_count = cursor.error_count
            next_ms = cursor.cycle_started_ms + round(self._pace.cycle_s * _MS_PER_S)
        if not cursor.last_completed_ms:
            return Cycles(None, next_ms)
        if (count := self._last_error_count) is None:  # A restart has interrupted a later cycle.
            result = "result unknown"
        else:
            result = f"damaged items found: {count:,}" if count else "no damage found"
        return Cycles(JobCycle(cursor.last_completed_ms, result), next_ms)

    @property
    def progress(self) -> float:
        """The completed fraction of the cycle, from 0 to 1."""
        return 0.0 if self._cursor is None else progress_of(self._cursor)

    def start_next_cycle(self) -> None:
        """Makes the next step start a new cycle, unless a cycle is still in progress."""
        cursor = self._cursor
        if cursor is not None and cursor.stage is ScrubStage.RESTING:
            self._cursor = self._new_cycle(cursor.last_completed_ms)

    async def step(self) -> StepResult:
        """Performs the next step of the cycle.

        Raises:
            OperatingError: The step failed and can be retried.
        """
        tasks = self._ports.tasks
        if self._cursor is None:
            self._cursor = await tasks.run_blocking(self._load)
        cursor = self._cursor
        if cursor.stage is ScrubStage.RESTING:
            idle_s = self._idle_s(cursor)
            if idle_s > 0:
                self._report_progress(cursor)
                return no_work(min(idle_s, _IDLE_S_MAX), idle_s)._replace(progress=self.progress)
            cursor = self._new_cycle(cursor.last_completed_ms)
        started_s = self._ports.clock.monotonic_s()
        bytes_per_s = await self._rate.bytes_per_s(self._age_s(cursor))
        result = await self._verify_in_parallel(cursor, bytes_per_s)
        if result is None:
            result = await tasks.run_blocking(self._verify_and_report, cursor)
        self._ports.observer.verified(result.row_count, result.blob_count, result.size_bytes)
        if result.findings:
            await self._report(result.findings)
        await self._advance(cursor, result)
        elapsed_s = self._ports.clock.monotonic_s() - started_s
        delay_s = pause_s(result.cost_bytes, bytes_per_s, self._pace.throttle, elapsed_s)
        self._report_duration(result.cursor, delay_s)
        return StepResult(delay_s, progress=self.progress, is_working=True)

    def _report_duration(self, cursor: ScrubCursor, delay_s: float) -> None:
        """Reports a cycle that is too long from its deadline until a cycle completes in time."""
        duration_s = self._age_s(cursor)
        if cursor.stage is ScrubStage.RESTING:
            self._last_duration_s = duration_s
        else:
            duration_s = max(duration_s + delay_s, self._last_duration_s)
        self._ports.observer.lasted(duration_s / self._pace.cycle_s)

    def _age_s(self, cursor: ScrubCursor) -> float:
        return (self._ports.clock.wall_ms() - cursor.cycle_started_ms) / _MS_PER_S

    async def _verify_in_parallel(
        self, cursor: ScrubCursor, bytes_per_s: float
    ) -> ScrubStepResult | None:
        """Reads from several devices at once. Returns None if one reader is enough."""
        ports, page = self._ports, self._page
        if page is None:
            is_needed = cursor.stage is ScrubStage.BLOBS and bytes_per_s >= PARALLEL_BYTES_PER_S_MIN
            if ports.device_of is None or not is_needed:
                return None
            selection = ports.held or ReferencedBlobs(ports.index)
            try:
                page = self._page = await ports.tasks.run_blocking(
                    ParallelPage, ports.blobs, cursor, selection, ports.device_of
                )
            except CorruptionError:
                return None  # The sequential step reports a damaged index.
        deadline_s = ports.clock.monotonic_s() + _PARALLEL_STEP_S

        def should_stop(cost_bytes: int) -> bool:
            is_late = ports.clock.monotonic_s() >= deadline_s
            return is_late or cost_bytes >= bytes_per_s * _PARALLEL_STEP_S

        cost_bytes = await advance_concurrently(
            ports.tasks, page.queue, CONCURRENCY_MAX, should_stop
        )
        result = ScrubStepResult(cursor)
        if not page.queue:
            self._page = None
            result = await ports.tasks.run_blocking(page.finish, ports.index)
        result.cost_bytes += cost_bytes
        return result

    def _verify_and_report(self, cursor: ScrubCursor) -> ScrubStepResult:
        """Verifies the next batch of rows or blobs, and reports the state of the index to the
        `IndexRepairer`. This call blocks.
        """
        if self._summary_check is not None:
            if cost_bytes := next(self._summary_check, 0):
                return ScrubStepResult(cursor, cost_bytes=cost_bytes)
            self._summary_check = None
        is_in_rows = cursor.stage is ScrubStage.ROWS
        is_at_start = is_in_rows and cursor.table == min(Table) and not cursor.position
        if is_at_start and not self._ports.scans_rows():
            return ScrubStepResult(self._at_first_blob(cursor))
        repair = self._ports.index_repair
        if repair is None:
            return self._verify(cursor)
        if is_at_start:
            self._is_index_clean = True
        try:
            result = self._verify(cursor)
        except CorruptionError as error:  # Damaged blobs are findings, so this is the index.
            self._is_index_clean = False
            _logger.warning(
                "The scrubber cannot read the index (%s): %s", error, repair.report_damage()
            )
            raise
        if any(finding.blob_id is None for finding in result.findings):
            self._is_index_clean = False
        if self._is_index_clean and is_in_rows and result.cursor.stage is not ScrubStage.ROWS:
            repair.report_clean()
        return result

    def _verify(self, cursor: ScrubCursor) -> ScrubStepResult:
        index, blobs = self._ports.index, self._ports.blobs
        if cursor.stage is ScrubStage.BLOBS:
            return scrub_blobs(index, blobs, cursor, self._ports.held or ReferencedBlobs(index))
        result = scrub_rows(index, self._ports.whole_blobs or blobs, cursor, self._examine)
        if result.cursor.stage is ScrubStage.BLOBS:
            result.cursor = self._at_first_blob(result.cursor)
        if cursor.table == min(Table) and not cursor.position:
            result.findings += [
                Finding(FindingKind.INDEX, "database pages", problem)
                for problem in self._ports.index_problems()
            ]
        return result

    def _at_first_blob(self, cursor: ScrubCursor) -> ScrubCursor:
        first = key_at_fraction(self._ports.index, self._ports.start_fraction)
        return replace(cursor, stage=ScrubStage.BLOBS, table=0, position=first, first_blob=first)

    def _examine(self, blob_id: BlobId, result: ScrubStepResult) -> None:
        if self._ports.may_be_unlisted(blob_id):
            scrub_unlisted(self._ports.index, self._ports.blobs, blob_id, result)

    def _resume_replacements(self) -> None:
        """Requests the replacements that a restart has interrupted. This call blocks."""
        ports = self._ports
        if ports.replace is None:
            return
        for blob_id in ports.quarantine.blob_ids():
            try:
                with (
                    suppress(FileNotFoundError, DeviceError, UnknownFormatError),
                    closing(ports.blobs.open(blob_id)) as reader,
                ):
                    verify_blob(reader, 0, reader.size_bytes)
            except CorruptionError:
                ports.replace(blob_id)

    def _load(self) -> ScrubCursor:
        self._resume_replacements()
        try:
            cursor = self._ports.cursors.load()
        except CorruptionError as error:
            _logger.warning("the scrubber is starting a new cycle: %s", error)
            cursor = None
        repair = self._ports.index_repair
        if cursor is not None and repair is not None and repair.needs_check:
            return self._new_cycle(cursor.last_completed_ms)
        return cursor or self._new_cycle(0)

    def _new_cycle(self, last_completed_ms: int) -> ScrubCursor:
        self._search_count = 0
        verify_summaries = self._ports.verify_summaries
        self._summary_check = None if verify_summaries is None else verify_summaries()
        started_ms = self._ports.clock.wall_ms()
        return ScrubCursor(started_ms, table=int(min(Table)), last_completed_ms=last_completed_ms)

    def _idle_s(self, cursor: ScrubCursor) -> float:
        age_s = self._age_s(cursor)
        # If the clock was set back, the pause must not last longer than a cycle.
        return 0.0 if age_s < 0 else self._pace.cycle_s - age_s

    async def _advance(self, previous: ScrubCursor, result: ScrubStepResult) -> None:
        cursor = replace(result.cursor, error_count=previous.error_count + len(result.findings))
        if cursor.stage is ScrubStage.RESTING:
            cursor = replace(cursor, last_completed_ms=self._ports.clock.wall_ms())
            self._log_completed(cursor)
        self._cursor = cursor
        self._report_progress(cursor)
        now_s = self._ports.clock.monotonic_s()
        if cursor.stage is not previous.stage or now_s - self._saved_at_s >= _SAVE_INTERVAL_S:
            self._saved_at_s = now_s
            await self._ports.tasks.run_blocking(self._ports.cursors.save, cursor)

    def _log_completed(self, cursor: ScrubCursor) -> None:
        duration_s = (cursor.last_completed_ms - cursor.cycle_started_ms) / _MS_PER_S
        level = logging.ERROR if cursor.error_count else logging.INFO
        _logger.log(
            level,
            "a scrub cycle is complete: %d problems found in %.0f s",
            cursor.error_count,
            duration_s,
        )
        if duration_s > self._pace.cycle_s:
            _logger.warning(
                "a scrub cycle took longer than storage.scrub.cycle_days allows. Increase "
                "storage.scrub.max_bytes_per_s to speed it up, or increase cycle_days if the "
                "devices are the limit"
            )

    def _report_progress(self, cursor: ScrubCursor) -> None:
        self._ports.observer.progressed(progress_of(cursor), cursor.last_completed_ms)

    async def _report(self, findings: list[Finding]) -> None:
        users = await self._users_of(findings)
        for finding in findings:
            used_by = [] if finding.blob_id is None else users.get(blob_of(finding.blob_id), [])
            outcome = await self._ports.tasks.run_blocking(self._isolate, finding, used_by)
            self._ports.observer.found(finding.kind)
            _logger.error(
                "scrub: %s %s: %s%s%s",
                finding.kind,
                finding.subject,
                finding.detail,
                "; used by " + ", ".join(map(str, used_by)) if used_by else "",
                f"; {outcome}" if outcome else "",
            )
        blob_ids = [blob_of(each.blob_id) for each in findings if each.blob_id is not None]
        if blob_ids and self._ports.report_losses is not None:
            # If this fails, the blobs stay queued, and the scrubber need not repeat the step.
            with suppress(OperatingError):
                await self._ports.report_losses(blob_ids)

    async def _users_of(self, findings: list[Finding]) -> dict[BlobId, list[BlobUser]]:
        blob_ids = {blob_of(each.blob_id) for each in findings if each.blob_id is not None}
        if not blob_ids or self._search_count >= SEARCHES_PER_CYCLE_MAX:
            return {}
        self._search_count += 1
        return await find_blob_users(self._ports.index, self._ports.tasks, sorted(blob_ids))

    def _isolate(self, finding: Finding, used_by: list[BlobUser]) -> str:
        """Quarantines a damaged blob and returns a description of the result for the log.
        This call blocks.
        """
        if finding.blob_id is None:
            if self._ports.index_repair is not None:
                return self._ports.index_repair.report_damage()
            return "the index can be rebuilt from the log. Run `rucket verify` for details"
        if finding.kind is FindingKind.BLOB_MISSING:
            is_quarantined = self._ports.quarantine.holds(finding.blob_id)
            return "the file was quarantined" if is_quarantined else ""
        if finding.kind is not FindingKind.BLOB_CORRUPT:
            return ""
        ports, now_ms = self._ports, self._ports.clock.wall_ms()
        has_peers, has_regions = ports.replace is not None, ports.report_losses is not None
        report = quarantine_report(
            finding, used_by, now_ms, has_peers=has_peers, has_regions=has_regions
        )
        try:
            if not (has_peers or has_regions):
                return f"moved to {ports.quarantine.isolate(finding.blob_id, report)}"
            path = ports.quarantine.preserve(finding.blob_id, report)
        except FileNotFoundError:
            return "the blob has since been deleted"
        except (DeviceError, StorageFullError) as error:
            return f"the file could not be quarantined: {error}"
        finally:
            if ports.replace is not None:
                ports.replace(finding.blob_id)
        return f"copied to {path}. The intact blocks stay in use until the blob is replaced"


def quarantine_report(
    finding: Finding,
    used_by: list[BlobUser],
    found_ms: int,
    *,
    has_peers: bool = False,
    has_regions: bool = False,
) -> bytes:
    """Builds the JSON report that is stored beside a quarantined blob.

    `has_peers` indicates whether other nodes may have replicas or fragments, and `has_regions`
    whether other regions may have the data.
    """
    assert finding.blob_id is not None
    advice = _ADVICE_IN_REGION if has_regions else _ADVICE
    document = {
        "format_version": QUARANTINE_REPORT_FORMAT_VERSION,
        "blob_id": finding.blob_id.hex(),
        "kind": finding.kind.value,
        "detail": finding.detail,
        "found_ms": found_ms,
        "used_by": [asdict(user) for user in used_by],
        "advice": _ADVICE_IN_CLUSTER if has_peers else advice,
    }
    return json.dumps(document, indent=2, ensure_ascii=False).encode() + b"\n"


def progress_of(cursor: ScrubCursor) -> float:
    """Returns the completed fraction of a cycle, from 0 to 1.

    Blob IDs are random from the third byte onward, so the cursor's position in the ID space
    approximates the fraction of blobs verified.
    """
    match cursor.stage:
        case ScrubStage.ROWS:
            tables_done = sum(1 for table in Table if table < cursor.table)
            return _ROWS_SHARE * tables_done / len(Table)
        case ScrubStage.BLOBS:
            done = (_fraction_before(cursor.position) - _fraction_before(cursor.first_blob)) % 1
            return _ROWS_SHARE + (1 - _ROWS_SHARE) * done
        case ScrubStage.RESTING:
            return 1.0


def _fraction_before(position: bytes) -> float:
    prefix = position[RANDOM_OFFSET_BYTES:][:_BLOB_PREFIX_SIZE_BYTES]
    digits = prefix.ljust(_BLOB_PREFIX_SIZE_BYTES, b"\0")
    return int.from_bytes(digits, "big") / (1 << 8 * _BLOB_PREFIX_SIZE_BYTES)
