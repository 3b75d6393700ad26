"""Scans all versions, and records those whose data is lost.

::

    `SuspectSearch`   finds the versions that use blobs which were reported as unreadable
    `PresenceCheck`   finds the versions whose blobs are missing or have too few fragments
    `DigestCheck`     reads every version, and compares the data with its digests

The scans run independently, so that a slow check of the digests does not delay the other two. Each
holds one page of rows in memory.
"""

from __future__ import annotations

import logging
from abc import ABC, abstractmethod
from collections import OrderedDict
from contextlib import closing
from typing import TYPE_CHECKING, ClassVar, Final, NamedTuple, override

import msgspec

from rucket.jobs.pacing.throttle import Pacer
from rucket.jobs.regions.refetch.fetcher import POLL_INTERVAL_S
from rucket.jobs.runner import Job, StepResult, no_work
from rucket.jobs.scrubbing.blob_scrubbing import verify_blob
from rucket.model.errors import EncryptionKeyError
from rucket.model.messages.comparison_messages import KeyRange, Section
from rucket.model.messages.refetch_messages import CheckRequest
from rucket.model.names import BlobId
from rucket.model.records import NodeState
from rucket.ports.index import Table
from rucket.ports.jobs import JobName
from rucket.service.commits import new_commit_id
from rucket.service.geo.comparison import ranges
from rucket.service.geo.refetch import notes
from rucket.service.geo.refetch.notes import Check, LostVersion, ScanState
from rucket.service.geo.refetch.stored_versions import (
    UNREADABLE,
    StoredVersion,
    raise_if_inconclusive,
)
from rucket.service.s3.ingest import applied_hlc
from rucket.service.suspect_blobs import SUSPECTS, commit_notes, suspect_blobs
from rucket.state.changes import VersionChange
from rucket.state.inspection.recount import all_rows
from rucket.state.rows import STATISTICS, cluster_nodes, filter_referenced, find_bucket
from rucket.state.versions.object_versions import find_version
from rucket.state.versions.tombstones import conflicts_of, decode_history_key

if TYPE_CHECKING:
    from collections.abc import Collection, Sequence

    from rucket.jobs.pacing.throttle import Throttle
    from rucket.model.records import Content, ObjectMetadata
    from rucket.ports.index import Snapshot
    from rucket.ports.tasks import Tasks
    from rucket.service.context import ServiceContext
    from rucket.state.commands import StreamNote

SUSPECTS_PER_SEARCH_MAX: Final = 2000

_FIRST_RANGE: Final = KeyRange(Section.VERSIONS)
_FIRST_HIDDEN_RANGE: Final = KeyRange(Section.TOMBSTONES)
"""The scan ends with the conflicts, which have no section but are keyed like tombstones."""

_VERSIONS_PER_PAGE: Final = 200
_EXTENTS_PER_PAGE_MAX: Final = 20_000
_BLOB_IDS_PER_NOTE_MAX: Final = 100
_BLOBS_PER_BATCH: Final = 200
_EMPTY_SEARCHES_MAX: Final = 2
_LOCATED_MAX: Final = 10_000
_SAVE_INTERVAL_S: Final = 2.0
_RETRY_S: Final = 5.0

_logger = logging.getLogger(__name__)


class _Row(NamedTuple):
    version: LostVersion
    metadata: ObjectMetadata
    content: Content

    def as_lost(self, blob_ids: Collection[bytes]) -> LostVersion:
        first = tuple(sorted(blob_ids)[:_BLOB_IDS_PER_NOTE_MAX])
        return msgspec.structs.replace(self.version, blob_ids=first)


def _read_rows(
    snapshot: Snapshot, position: KeyRange, limit: int = _VERSIONS_PER_PAGE
) -> tuple[list[_Row], KeyRange | None]:
    """Returns a page of versions, and the position of the next page."""
    if position.section is _FIRST_HIDDEN_RANGE.section:
        return _read_hidden_rows(snapshot, position.start, limit)
    page = ranges.read_page(snapshot, position, limit, b"")
    rows: list[_Row] = []
    extent_count = 0
    for change in page.changes.values():
        assert isinstance(change, VersionChange), "the range contains only versions"
        assert change.version is not None, "a range names each version"
        found = find_version(snapshot, change.bucket_id, change.key, change.version)
        if found is not None and not found[0].is_delete_marker:
            extent_count += len(found[1].extents)
            if extent_count > _EXTENTS_PER_PAGE_MAX and rows:
                return _read_rows(snapshot, position, len(rows))
            version = LostVersion(change.bucket_id, change.bucket_name, change.key, change.version)
            rows.append(_Row(version, *found))
    following = ranges.range_after(snapshot, page.range)
    if following is None:
        return rows, _FIRST_HIDDEN_RANGE if conflicts_of(snapshot, b"", 1) else None
    return rows, following


def _read_hidden_rows(
    snapshot: Snapshot, after: bytes, limit: int
) -> tuple[list[_Row], KeyRange | None]:
    """Like `_read_rows`, for the versions that exist only in a conflict record."""
    conflicts = conflicts_of(snapshot, after, limit)
    rows: list[_Row] = []
    extent_count = 0
    for row_key, conflict in conflicts:
        extent_count += len(conflict.content.extents)
        if extent_count > _EXTENTS_PER_PAGE_MAX and rows:
            return rows, msgspec.structs.replace(_FIRST_HIDDEN_RANGE, start=after)
        after = row_key
        if conflict.is_hidden:
            name, key, version = decode_history_key(row_key)
            bucket = find_bucket(snapshot, name)
            bucket_id = notes.NO_BUCKET_ID if bucket is None else bucket.bucket_id
            lost = LostVersion(bucket_id, name, key, version)
            rows.append(_Row(lost, conflict.metadata, conflict.content))
    following = msgspec.structs.replace(_FIRST_HIDDEN_RANGE, start=after)
    return rows, following if len(conflicts) == limit else None


def _users_of(rows: Sequence[_Row], blob_ids: Collection[bytes]) -> list[LostVersion]:
    return [
        row.as_lost(used)
        for row in rows
        if (used := {each.blob_id for each in row.content.extents if each.blob_id in blob_ids})
    ]


def _finding_notes(context: ServiceContext, found: Sequence[LostVersion]) -> list[StreamNote]:
    updates = [notes.LOST[lost.note_name].update(lost) for lost in found]
    return [*updates, notes.FINDING.update(new_commit_id(context))] if found else []


def _total_bytes(snapshot: Snapshot) -> int:
    counts = (STATISTICS.decode(value) for _, value in all_rows(snapshot, Table.BUCKET_STATISTICS))
    return sum(each.size_bytes + each.noncurrent_size_bytes for each in counts)


def _job(part: str, scan: SuspectSearch | _RequestedCheck) -> Job:
    return Job(
        name=JobName.REGION_REFETCH,
        part=part,
        step=scan.step,
        unit="versions",
        leader_only=True,
        yields=True,
        retry_s=_RETRY_S,
        corruption_retry_s=_RETRY_S,
        stand_by=scan.reset,
    )


class SuspectSearch:
    """Turns suspect blobs into lost versions. A blob stays suspect until the search has ended.

    Args:
        tasks: A task runner with a dedicated thread.
    """

    def __init__(self, context: ServiceContext, tasks: Tasks) -> None:
        self._context = context
        self._tasks = tasks
        self._position: KeyRange | None = None
        self._wanted: set[bytes] = set()
        self._unused: set[bytes] = set()
        self._search_count = 0
        self._located: OrderedDict[bytes, bytes] = OrderedDict()

    def job(self) -> Job:
        """Returns the search job."""
        return _job("search", self)

    def reset(self) -> None:
        """Discards the search while another node is the leader."""
        self._position = None

    async def step(self) -> StepResult:
        """Starts a search if there are suspects, or searches the next page of rows."""
        context = self._context
        if self._position is None:
            return StepResult(0.0) if await self._begin() else no_work(POLL_INTERVAL_S)
        rows, position = await context.index.query(_read_rows, self._position)
        found = _users_of(rows, self._wanted)
        await commit_notes(context, *_finding_notes(context, found))
        self._located.update((each, lost.note_name) for lost in found for each in lost.blob_ids)
        while len(self._located) > _LOCATED_MAX:
            self._located.popitem(last=False)
        self._unused -= {each.blob_id for row in rows for each in row.content.extents}
        self._position = position
        if position is None:
            self._search_count += 1
            # A row may have moved behind the search. Otherwise, only an upload uses the blob.
            is_last = self._search_count == _EMPTY_SEARCHES_MAX or not self._unused
            await self._dismiss(self._wanted if is_last else self._wanted - self._unused)
            self._wanted, self._position = set(self._unused), None if is_last else _FIRST_RANGE
        return StepResult(0.0, len(rows))

    async def _begin(self) -> bool:
        context = self._context
        with context.index.snapshot() as snapshot:
            suspects = suspect_blobs(snapshot, SUSPECTS_PER_SEARCH_MAX)
            is_checking = notes.SCANS[Check.PRESENCE].read(snapshot).position is not None
            # Every failed read reports its blobs again, which must not repeat the search.
            new = [
                each
                for each in suspects
                if each not in self._located or not notes.LOST[self._located[each]].exists(snapshot)
            ]
        if not suspects:
            return False
        referenced = await context.index.query(filter_referenced, new)
        self._wanted = {
            each for each in referenced if not await self._tasks.run_blocking(self._is_intact, each)
        }
        await self._dismiss(set(suspects) - self._wanted)
        if len(self._wanted) >= SUSPECTS_PER_SEARCH_MAX // 2 and not is_checking:
            # Reports may have been dropped, and one check is cheaper than many searches.
            request = CheckRequest(applied_hlc(context))
            note = notes.REQUESTS[Check.PRESENCE][notes.MANY_SUSPECTS].update(request)
            await commit_notes(context, note)
        if self._wanted:
            self._position, self._unused, self._search_count = _FIRST_RANGE, set(self._wanted), 0
        return True

    def _is_intact(self, blob_id: BlobId) -> bool:
        try:
            with closing(self._context.blobs.open(blob_id)) as reader:
                verify_blob(reader, 0, reader.size_bytes)
        except UNREADABLE as error:
            raise_if_inconclusive(error)
            return False
        return True

    async def _dismiss(self, blob_ids: Collection[bytes]) -> None:
        dismissed = [SUSPECTS[each].deletion() for each in sorted(blob_ids)]
        await commit_notes(self._context, *dismissed)


class _RequestedCheck(ABC):
    """Checks all versions after each request. Another leader resumes at the saved position."""

    check: ClassVar[Check]
    restarts: ClassVar[bool]
    """Whether a new request abandons the running scan, instead of waiting for it."""

    def __init__(self, context: ServiceContext, tasks: Tasks) -> None:
        self._context = context
        self._tasks = tasks
        self._state: ScanState | None = None
        self._saved_at_s = 0.0

    def job(self) -> Job:
        """Returns the job of this check."""
        return _job(self.check, self)

    def reset(self) -> None:
        """Discards unsaved progress while another node is the leader."""
        self._state = None

    @abstractmethod
    async def _examine(self, rows: Sequence[_Row], state: ScanState) -> list[LostVersion] | None:
        """Returns the lost versions among the rows, or None if the page was interrupted."""

    async def step(self) -> StepResult:
        """Starts a scan if one was requested, or checks the next page of versions."""
        context = self._context
        state = self._state or context.index.read(notes.SCANS[self.check].read)
        self._state = None  # After an error, the scan resumes at the saved position.
        if (state.position is None or self.restarts) and (new := self._new_requests(state)):
            rates = [each.bytes_per_s_max for each in new if each.bytes_per_s_max]
            started = {source: each.hlc for source, each in self._requests().items()}
            total_bytes = await context.index.query(_total_bytes)
            state = ScanState(
                state.completed, started, _FIRST_RANGE, min(rates, default=0), 0, total_bytes
            )
            await self._save(state)
        if state.position is None:
            return no_work(POLL_INTERVAL_S)
        rows, position = await context.index.query(_read_rows, state.position)
        found = await self._examine(rows, state)
        if found is None:
            return StepResult(0.0)
        state = msgspec.structs.replace(
            state,
            completed=state.started if position is None else state.completed,
            position=position,
            checked_bytes=state.checked_bytes + sum(row.metadata.size_bytes for row in rows),
            damaged_count=state.damaged_count + len(found),
        )
        if found or position is None or self._is_save_due():
            await self._save(state, *_finding_notes(context, found))
        self._state = None if position is None else state
        progress = min(1.0, state.checked_bytes / max(1, state.total_bytes))
        return StepResult(0.0, len(rows), progress)

    def _requests(self) -> dict[str, CheckRequest]:
        with self._context.index.snapshot() as snapshot:
            return notes.all_requests(snapshot, self._context.settings, self.check)

    def _new_requests(self, state: ScanState) -> list[CheckRequest]:
        requests = self._requests().items()
        return [each for source, each in requests if state.started.get(source) != each.hlc]

    def _is_save_due(self) -> bool:
        return self._context.clock.monotonic_s() - self._saved_at_s >= _SAVE_INTERVAL_S

    async def _save(self, state: ScanState, *other_notes: StreamNote) -> None:
        await commit_notes(self._context, notes.SCANS[self.check].update(state), *other_notes)
        self._saved_at_s = self._context.clock.monotonic_s()


class PresenceCheck(_RequestedCheck):
    """Checks that every blob exists, without reading its data."""

    check = Check.PRESENCE
    restarts = False

    @override
    async def _examine(self, rows: Sequence[_Row], state: ScanState) -> list[LostVersion]:
        blob_ids = sorted({BlobId(each.blob_id) for row in rows for each in row.content.extents})
        known = self._context.index.read(cluster_nodes)
        nodes = {node.name for node in known if node.state is not NodeState.GONE}
        absent: list[BlobId] = []
        for start in range(0, len(blob_ids), _BLOBS_PER_BATCH):
            batch = blob_ids[start : start + _BLOBS_PER_BATCH]
            absent += await self._tasks.run_blocking(self._find_absent, batch, nodes)
        if not absent:
            return []
        # The blobs of a version that was deleted during the scan may have been collected.
        lost: set[bytes] = set(await self._context.index.query(filter_referenced, absent))
        return _users_of(rows, lost)

    def _find_absent(self, blob_ids: Sequence[BlobId], nodes: Collection[str]) -> list[BlobId]:
        backlog = self._context.repair_backlog
        if backlog is None:
            return [blob_id for blob_id in blob_ids if not self._exists(blob_id)]
        for measure in (backlog.redundancy_on_holders, backlog.redundancy):
            blob_ids = [
                BlobId(each.blob_id)
                for each in (measure(blob_ids, nodes, ()) if blob_ids else ())
                if each.present_count < each.required_count
            ]
        return list(blob_ids)

    def _exists(self, blob_id: BlobId) -> bool:
        try:
            self._context.blobs.open(blob_id).close()
        except UNREADABLE as error:
            raise_if_inconclusive(error)
            return False
        return True


class _InterruptedError(Exception):
    """A newer request has replaced the running check."""


class DigestCheck(_RequestedCheck):
    """Reads every version as a client would, and compares the data with the version's digests.

    Args:
        throttle: The I/O budget shared with other jobs.
    """

    check = Check.DIGESTS
    restarts = True

    def __init__(
        self, context: ServiceContext, tasks: Tasks, throttle: Throttle | None = None
    ) -> None:
        super().__init__(context, tasks)
        self._throttle = throttle

    @override
    async def _examine(self, rows: Sequence[_Row], state: ScanState) -> list[LostVersion] | None:
        context, read_bytes = self._context, 0
        pacer = Pacer(context.clock, state.bytes_per_s_max, self._throttle)
        pacer.start()

        async def on_read(size_bytes: int) -> None:
            nonlocal read_bytes
            read_bytes += size_bytes
            await context.tasks.sleep(pacer.pause_s(size_bytes))
            if self._is_save_due():
                if self._new_requests(state):
                    raise _InterruptedError
                checked_bytes = state.checked_bytes + read_bytes
                await self._save(msgspec.structs.replace(state, checked_bytes=checked_bytes))

        found = []
        for row in rows:
            try:
                version = StoredVersion(context, row.metadata, row.content)
                damage = await version.find_damage(self._tasks, on_read)
            except _InterruptedError:
                return None
            except EncryptionKeyError:
                found.append(row.version)
                continue
            if damage is None:
                continue
            blob_ids = sorted({each.blob_id for each in damage.extents})
            # The blobs of a version that was deleted during the scan may have been collected.
            referenced = await context.index.query(filter_referenced, blob_ids)
            if referenced or not blob_ids:
                subject = f"a version of {row.version.key!r} in bucket {row.version.bucket_name}"
                _logger.error("the data of %s is damaged: %s", subject, damage.reason)
                found.append(row.as_lost(blob_ids))
        return found
