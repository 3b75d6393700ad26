"""The scrubber: reads all stored data, and reports damage.

::

    ROWS, table by table ──> BLOBS, by id ──> RESTING until the cycle's time is over ──> ROWS …

A cycle begins with the index's own structure, whose damage may hide rows. Every row has to have a
good check, a value that decodes, and neighbours that fit: blobs of an object are referenced, and
counters are right. Every referenced blob has to be there, with every block as it was written. A
step does a bounded piece of that off the loop, with a snapshot only while it reads rows; it returns
how long to wait before the next one, which is the rate limit. A cursor makes a cycle go on after a
restart.

A blob that can't be read may have been deleted meanwhile: a blob that a fresh snapshot no longer
names is no finding. A blob that is damaged, twice in a row, is moved into quarantine: on one node
there is no other copy to repair it from; a node of several gets another one at once.
Damage in the index is reported to `IndexRepairer`, which rebuilds the index.
"""

from __future__ import annotations

import json
import logging
from dataclasses import asdict, dataclass, replace
from typing import TYPE_CHECKING, Final, Protocol

from rucket.jobs.blob_scrubbing import RANDOM_FROM_BYTE, first_blob_of, scrub_blobs
from rucket.jobs.blob_users import find_blob_users
from rucket.jobs.row_scrubbing import scrub_rows
from rucket.jobs.runner import Job, Turn
from rucket.jobs.scrub_findings import Finding, FindingKind
from rucket.jobs.throttle import pause_s
from rucket.model.errors import CorruptionError, DeviceError, StorageFullError
from rucket.model.scrub_cursor import ScrubCursor, ScrubStage
from rucket.ports.index import Table
from rucket.ports.jobs import JobName

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.jobs.scrub_findings import Portion
    from rucket.jobs.throttle import Throttle
    from rucket.model.names import BlobId
    from rucket.observe.job_metrics import ScrubMetrics
    from rucket.ports.blobs import BlobSource
    from rucket.ports.clock import Clock
    from rucket.ports.index import IndexReader
    from rucket.ports.tasks import Tasks
    from rucket.state.blob_users import BlobUser

QUARANTINE_REPORT_FORMAT_VERSION: Final = 1
SEARCHES_PER_CYCLE_MAX: Final = 100
"""A cycle looks up the users of damaged blobs so often: each search reads all rows."""

_RETRY_S: Final = 60.0
_SAVE_INTERVAL_S: Final = 30.0
_REST_S_MAX: Final = 60.0
_MS_PER_S: Final = 1000
_ROWS_SHARE: Final = 0.2
_BLOB_PREFIX_SIZE_BYTES: Final = 4
_ADVICE: Final = (
    "This node has no other copy: upload the object again, or restore it from a backup. Blocks of "
    "the file whose checks fit are still good: rucket inspect blob FILE shows which. Renamed back "
    "to where it was, they can be read by range."
)
_ADVICE_WITH_OTHERS: Final = (
    "This node gets another replica or fragment from the other nodes. Keep this file until rucket "
    "cluster list-nodes shows nothing missing."
)

_logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class ScrubPace:
    """The pace of the scrubber.

    Attributes:
        cycle_s: a cycle begins so long after the one before.
        bytes_per_s_max: of reading; rows and files count for some bytes, too.
        throttle: the budget shared with other jobs.
    """

    cycle_s: float
    bytes_per_s_max: int
    throttle: Throttle | None = None


class CursorKeeper(Protocol):
    """Keeps the cursor across restarts. All calls block."""

    def load(self) -> ScrubCursor | None:
        """The cursor that was saved last; None if none was."""
        ...

    def save(self, cursor: ScrubCursor) -> None:
        """Keeps it."""
        ...


class Quarantine(Protocol):
    """The quarantine of damaged blobs. All calls block."""

    def holds(self, blob_id: BlobId) -> bool:
        """Whether a blob is there."""
        ...

    def isolate(self, blob_id: BlobId, report: bytes) -> str:
        """Moves a blob there, with `report` beside it, and says where.

        Raises:
            FileNotFoundError: there is no such blob any more.
        """
        ...


class IndexRepairer(Protocol):
    """Repairs the index. Its methods block."""

    @property
    def awaits_check(self) -> bool:
        """Whether the index has been rebuilt and has not been checked since."""
        ...

    def report_damage(self) -> str:
        """Record that the index is damaged. Return a sentence about what happens next."""
        ...

    def report_clean(self) -> None:
        """Record that a complete check of the index has found no damage."""
        ...


@dataclass(frozen=True, slots=True)
class ScrubPorts:
    """The ports of a scrubber.

    Attributes:
        index: for the scrubber alone: it is used off the loop.
        index_problems: damage of the index below its rows, which may hide rows. Blocks.
        blobs: all of this node.
        whole_blobs: the blobs that are as large here as rows say; None: all.
        replace: has another copy or fragment of a blob made that is in quarantine now; doesn't
            block. None: no other node has any.
        first_share: the share of all blobs, 0 to 1, that come last. Where each node has its own,
            they don't all read the replicas of the same blobs at the same time.
        index_repair: None if index damage is only reported.
    """

    index: IndexReader
    index_problems: Callable[[], list[str]]
    blobs: BlobSource
    tasks: Tasks
    clock: Clock
    cursors: CursorKeeper
    quarantine: Quarantine
    observer: ScrubMetrics
    whole_blobs: BlobSource | None = None
    replace: Callable[[BlobId], None] | None = None
    first_share: float = 0.0
    index_repair: IndexRepairer | None = None


class Scrubber:
    """Verifies everything, again and again, step by step."""

    def __init__(self, ports: ScrubPorts, pace: ScrubPace) -> None:
        self._ports = ports
        self._pace = pace
        self._cursor: ScrubCursor | None = None
        self._saved_at_s = 0.0
        self._search_count = 0
        self._is_index_clean = False  # whether this process has seen all rows so far, undamaged

    def job(self) -> Job:
        """The steps, with their schedule."""

        async def verify() -> Turn:
            pause_s = await self.step()
            return Turn(pause_s, progress=self.progress)

        return Job(
            name=JobName.SCRUB,
            step=verify,
            retry_s=_RETRY_S,
            after_damage_s=_RETRY_S,
            hurry=self.end_rest,
        )

    @property
    def progress(self) -> float:
        """The share of the cycle that is done, 0 to 1."""
        return 0.0 if self._cursor is None else progress_of(self._cursor)

    def end_rest(self) -> None:
        """Has the next cycle begin with the next step, if this one is complete."""
        cursor = self._cursor
        if cursor is not None and cursor.stage is ScrubStage.RESTING:
            self._cursor = self._new_cycle(cursor.last_completed_ms)

    async def step(self) -> float:
        """Does a piece of the cycle.

        Returns:
            How many seconds to wait before the next one.

        Raises:
            OperatingError: something isn't as it should be now; the step can be tried again.
        """
        tasks = self._ports.tasks
        if self._cursor is None:
            self._cursor = await tasks.run_blocking(self._load)
        cursor = self._cursor
        if cursor.stage is ScrubStage.RESTING:
            rest_s = self._rest_s(cursor)
            if rest_s > 0:
                self._tell_progress(cursor)
                return min(rest_s, _REST_S_MAX)
            cursor = self._new_cycle(cursor.last_completed_ms)
        portion = await tasks.run_blocking(self._work, cursor)
        self._ports.observer.verified(portion.row_count, portion.blob_count, portion.size_bytes)
        if portion.findings:
            await self._report(portion.findings)
        await self._move_on(cursor, portion)
        return pause_s(portion.cost_bytes, self._pace.bytes_per_s_max, self._pace.throttle)

    def _work(self, cursor: ScrubCursor) -> Portion:
        """Verify a portion, and keep the index repair informed. Blocks."""
        repair = self._ports.index_repair
        if repair is None:
            return self._verify(cursor)
        is_in_rows = cursor.stage is ScrubStage.ROWS
        if is_in_rows and cursor.table == min(Table) and not cursor.position:
            self._is_index_clean = True
        try:
            portion = self._verify(cursor)
        except CorruptionError as error:  # Damaged blobs are findings, so this is the index.
            self._is_index_clean = False
            _logger.warning(
                "The scrubber cannot read the index (%s); %s", error, repair.report_damage()
            )
            raise
        if any(finding.blob_id is None for finding in portion.findings):
            self._is_index_clean = False
        if self._is_index_clean and is_in_rows and portion.cursor.stage is not ScrubStage.ROWS:
            repair.report_clean()
        return portion

    def _verify(self, cursor: ScrubCursor) -> Portion:
        index, blobs = self._ports.index, self._ports.blobs
        if cursor.stage is ScrubStage.BLOBS:
            return scrub_blobs(index, blobs, cursor)
        portion = scrub_rows(index, self._ports.whole_blobs or blobs, cursor)
        if portion.cursor.stage is ScrubStage.BLOBS:
            first = first_blob_of(index, self._ports.first_share)
            portion.cursor = replace(portion.cursor, position=first, first_blob=first)
        if cursor.table == min(Table) and not cursor.position:
            portion.findings += [
                Finding(FindingKind.INDEX, "its pages", problem)
                for problem in self._ports.index_problems()
            ]
        return portion

    def _load(self) -> ScrubCursor:
        try:
            cursor = self._ports.cursors.load()
        except CorruptionError as error:
            _logger.warning("the scrubber begins a new cycle: %s", error)
            cursor = None
        repair = self._ports.index_repair
        if cursor is not None and repair is not None and repair.awaits_check:
            return self._new_cycle(cursor.last_completed_ms)
        return cursor or self._new_cycle(0)

    def _new_cycle(self, last_completed_ms: int) -> ScrubCursor:
        self._search_count = 0
        started_ms = self._ports.clock.wall_ms()
        return ScrubCursor(started_ms, table=int(min(Table)), last_completed_ms=last_completed_ms)

    def _rest_s(self, cursor: ScrubCursor) -> float:
        age_s = (self._ports.clock.wall_ms() - cursor.cycle_started_ms) / _MS_PER_S
        # A clock that was set back must not make a rest longer than a cycle.
        return 0.0 if age_s < 0 else self._pace.cycle_s - age_s

    async def _move_on(self, before: ScrubCursor, portion: Portion) -> None:
        cursor = replace(portion.cursor, error_count=before.error_count + len(portion.findings))
        if cursor.stage is ScrubStage.RESTING:
            cursor = replace(cursor, last_completed_ms=self._ports.clock.wall_ms())
            self._tell_completed(cursor)
        self._cursor = cursor
        self._tell_progress(cursor)
        now_s = self._ports.clock.monotonic_s()
        if cursor.stage is not before.stage or now_s - self._saved_at_s >= _SAVE_INTERVAL_S:
            self._saved_at_s = now_s
            await self._ports.tasks.run_blocking(self._ports.cursors.save, cursor)

    def _tell_completed(self, cursor: ScrubCursor) -> None:
        duration_s = (cursor.last_completed_ms - cursor.cycle_started_ms) / _MS_PER_S
        level = logging.ERROR if cursor.error_count else logging.INFO
        _logger.log(
            level,
            "a scrub cycle is complete: %d damages found, %.0f s",
            cursor.error_count,
            duration_s,
        )
        if duration_s > self._pace.cycle_s:
            _logger.warning(
                "a scrub cycle took longer than storage.scrub.cycle_days: "
                "raise storage.scrub.max_bytes_per_s"
            )

    def _tell_progress(self, cursor: ScrubCursor) -> None:
        self._ports.observer.progressed(progress_of(cursor), cursor.last_completed_ms)

    async def _report(self, findings: list[Finding]) -> None:
        users = await self._users_of(findings)
        for finding in findings:
            named_by = [] if finding.blob_id is None else users.get(finding.blob_id, [])
            place = await self._ports.tasks.run_blocking(self._isolate, finding, named_by)
            self._ports.observer.found(finding.kind)
            _logger.error(
                "scrub: %s %s: %s%s%s",
                finding.kind,
                finding.what,
                finding.detail,
                "; used by " + ", ".join(map(str, named_by)) if named_by else "",
                f"; {place}" if place else "",
            )

    async def _users_of(self, findings: list[Finding]) -> dict[BlobId, list[BlobUser]]:
        blob_ids = {finding.blob_id for finding in findings if finding.blob_id is not None}
        if not blob_ids or self._search_count >= SEARCHES_PER_CYCLE_MAX:
            return {}
        self._search_count += 1
        return await find_blob_users(self._ports.index, self._ports.tasks, sorted(blob_ids))

    def _isolate(self, finding: Finding, named_by: list[BlobUser]) -> str:
        """Moves a damaged blob away; returns the result, for the log. Blocks."""
        if finding.blob_id is None:
            if self._ports.index_repair is not None:
                return self._ports.index_repair.report_damage()
            return "the index can be built again from the log: rucket verify says more"
        if finding.kind is FindingKind.BLOB_MISSING:
            is_held = self._ports.quarantine.holds(finding.blob_id)
            return "it is in quarantine" if is_held else ""
        if finding.kind is not FindingKind.BLOB_CORRUPT:
            return ""
        has_others = self._ports.replace is not None
        report = quarantine_report(
            finding, named_by, self._ports.clock.wall_ms(), has_others=has_others
        )
        try:
            place = self._ports.quarantine.isolate(finding.blob_id, report)
        except FileNotFoundError:
            return "it was deleted meanwhile"
        except (DeviceError, StorageFullError) as error:
            return f"it could not be moved into quarantine: {error}"
        if self._ports.replace is not None:
            self._ports.replace(finding.blob_id)
        return f"moved to {place}"


def quarantine_report(
    finding: Finding, named_by: list[BlobUser], found_ms: int, *, has_others: bool = False
) -> bytes:
    """The report beside a blob in quarantine, as JSON. `has_others`: whether other nodes may have
    copies or fragments.
    """
    assert finding.blob_id is not None
    document = {
        "format_version": QUARANTINE_REPORT_FORMAT_VERSION,
        "blob_id": finding.blob_id.hex(),
        "kind": finding.kind.value,
        "detail": finding.detail,
        "found_ms": found_ms,
        "used_by": [asdict(user) for user in named_by],
        "advice": _ADVICE_WITH_OTHERS if has_others else _ADVICE,
    }
    return json.dumps(document, indent=2, ensure_ascii=False).encode() + b"\n"


def progress_of(cursor: ScrubCursor) -> float:
    """The share of a cycle that is done, 0 to 1. Blob ids are random from their third byte on: the
    share of ids that lie before the cursor is about the share of blobs.
    """
    match cursor.stage:
        case ScrubStage.ROWS:
            before = sum(1 for table in Table if table < cursor.table)
            return _ROWS_SHARE * before / len(Table)
        case ScrubStage.BLOBS:
            done = (_share_before(cursor.position) - _share_before(cursor.first_blob)) % 1
            return _ROWS_SHARE + (1 - _ROWS_SHARE) * done
        case ScrubStage.RESTING:
            return 1.0


def _share_before(position: bytes) -> float:
    prefix = position[RANDOM_FROM_BYTE:][:_BLOB_PREFIX_SIZE_BYTES]
    digits = prefix.ljust(_BLOB_PREFIX_SIZE_BYTES, b"\0")
    return int.from_bytes(digits, "big") / (1 << 8 * _BLOB_PREFIX_SIZE_BYTES)
