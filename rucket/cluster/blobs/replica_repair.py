"""Replica repair: a node fetches the replicas and builds the fragments that it lacks.

::

    log tail: new blobs that have not arrived after some seconds ──┐
    comparison: referenced blobs that are not stored here ─────────┤
    scrubber: damaged or absent blobs ─────────────────────────────┼──> missing
    holder query: a fragment that another holder also has ─────────┘
    missing ── small replicas: fetched in batches from other holders ───> verified, synced
      └── the rest ── query of the likely nodes, or of all ───> fetched or rebuilt, synced
                        └── too few fragments for a while ──> reported as lost

The log shows exactly what a node has missed, as far back as the log goes. The saved log cursor
stops before the first command whose blob is still missing, so repair resumes at that command after
a restart.

Other missing blobs are found by comparing the references in the index with the stored blobs
(`rucket.cluster.blobs.comparison`). The comparison covers all of this node's placement groups after
each start, after the loss of a device, and every `COMPARISON_INTERVAL_S`. After a placement change,
it covers only the affected groups.

Repair only adds files. A node keeps its fragment when the placement changes
(`rucket.cluster.blobs.fragment_plan`), and deletes only a confirmed duplicate.

Each step does a limited amount of work and returns its cost, which
`rucket.jobs.compaction.PacedCompaction` uses to limit the rate.
"""

from __future__ import annotations

import itertools
import logging
from collections import deque
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from rucket.cluster.blobs.blob_fetching import CHUNK_SIZE_BYTES, BlobFetcher, is_small_replica
from rucket.cluster.blobs.census import (
    BLOBS_PER_CENSUS,
    REPLICA,
    full_spare_count,
    required_count,
    stored_fragment_number,
    take_census,
)
from rucket.cluster.blobs.comparison import BlobComparison
from rucket.cluster.blobs.fragment_plan import fragments_to_build
from rucket.cluster.blobs.group_census import census_of_holders
from rucket.cluster.blobs.group_references import referenced_among
from rucket.cluster.blobs.lost_blobs import LostBlobs
from rucket.cluster.blobs.surplus_removal import SurplusRemoval
from rucket.cluster.members import holders_of
from rucket.cluster.placement import group_of
from rucket.model.errors import CorruptionError, LogPositionLostError
from rucket.model.hlc import physical_ms_of
from rucket.model.names import BlobId
from rucket.model.replica_messages import IDS_PER_REQUEST_MAX
from rucket.state.commands import (
    MergeVersion,
    MoveContent,
    MoveExtent,
    PutObject,
    PutPart,
    decode_command,
)
from rucket.state.rows import applied_position
from rucket.store.blobs.blob_ids import coding_of
from rucket.store.blobs.passes import PassRunner

if TYPE_CHECKING:
    from collections.abc import Callable, Generator, Iterator, Sequence

    from rucket.cluster.blobs.census import Census
    from rucket.cluster.members import Members
    from rucket.model.records import Extent
    from rucket.observe.repair_metrics import RepairMetrics
    from rucket.ports.clock import Clock
    from rucket.ports.index import IndexReader
    from rucket.ports.log import LogEntry
    from rucket.ports.replicas import BlobPeer, ReplicaStore
    from rucket.store.log_cursors import LogCursors
    from rucket.store.wal.tail import LogTail

CURSOR_NAME: Final = "copies"
PARALLEL_FETCHES_MAX: Final = 16
"""The maximum number of small blobs to fetch in parallel if the cluster version is below 5."""

COMPARISON_INTERVAL_S: Final = 24 * 60 * 60.0

RETRY_S: Final = 10 * 60.0
"""The minimum delay before an inconclusive comparison is repeated."""

IN_FLIGHT_GRACE_MS: Final = 10_000
"""How long repair waits before fetching a new blob.

The delay is needed because a blob's data may arrive after the command that references it.
"""

LOST_AFTER_S: Final = 30.0
"""How long a blob must be unrecoverable before it is reported as lost. The delay is needed because
the blob may have been deleted by a command that this node has not applied yet.
"""

MISSING_MAX: Final = 10_000
PENDING_MAX: Final = 100_000
"""The maximum numbers of missing and pending blobs to track. Tracking takes a few MB of memory."""

_SAVE_INTERVAL_S: Final = 1.0
_READ_SIZE_BYTES: Final = 1024 * 1024
_CHECK_COST_BYTES: Final = 4096

_logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class RepairPorts:
    """The dependencies of replica repair.

    Attributes:
        local: The local blob store.
        index: An index reader for exclusive use by repair.
        is_current: See `SurplusRemoval`.
    """

    local: ReplicaStore
    members: Members
    index: IndexReader
    log: LogTail
    cursors: LogCursors
    observer: RepairMetrics
    clock: Clock
    is_current: Callable[[], bool] = lambda: True


@dataclass(slots=True)
class _WantedBlob:
    """A blob that this node should hold.

    Attributes:
        sequence_number: The command that referenced the blob, or 0 if a comparison found the blob.
        due_s: The time by which the blob should have arrived without repair.
        size_bytes: The size of the blob or of its referenced part, or 0 if not yet known.
        missing_since_s: When the blob became unrecoverable, or None.
        has_failed: Whether a transfer has failed. If so, all nodes are considered as sources.
    """

    blob_id: BlobId
    sequence_number: int = 0
    due_s: float = 0.0
    size_bytes: int = 0
    missing_since_s: float | None = None
    has_failed: bool = False


class ReplicaRepairer:
    """A background job that repairs missing blobs in small steps.

    Implements the `Compaction` protocol of `rucket.jobs.compaction`.

    Blocks, and is not thread-safe.
    """

    def __init__(self, ports: RepairPorts) -> None:
        self._ports = ports
        self._position: int | None = None
        self._pending: deque[_WantedBlob] = deque()
        self._missing: dict[BlobId, _WantedBlob] = {}
        self._removed: deque[BlobId] = deque()
        self._suspected: deque[_WantedBlob] = deque()
        self._comparison = BlobComparison(ports.local, ports.members, ports.index)
        self._needs_comparison = True
        self._compared_s = self._verified_s = float("-inf")
        self._saved_position = -1
        self._saved_s = float("-inf")
        self._has_read_log = self._has_dropped = False
        self._lost_devices: frozenset[int] = frozenset()
        self._unverified: list[BlobId] = []
        self._is_inconclusive = False
        self._unreachable: set[str] = set()
        self._fetcher = BlobFetcher(ports.local, ports.members, ports.index)
        self._removal = SurplusRemoval(ports.local, ports.members, ports.clock, ports.is_current)
        self._lost = LostBlobs(
            ports.local, ports.members, self._is_referenced, ports.observer, ports.clock
        )
        self._passes = PassRunner(self._run_pass)

    def queue_repair(self, blob_id: BlobId) -> None:
        """Queues the repair of a blob whose file was removed. Thread-safe and non-blocking."""
        self._removed.append(blob_id)

    def queue_check(self, blob_id: BlobId) -> None:
        """Queues a check of a blob that was not found on this node. Thread-safe and non-blocking.

        The blob may still be in flight. If the queue is full, a later comparison finds the blob.
        """
        if len(self._suspected) < PENDING_MAX:
            due_s = self._ports.clock.monotonic_s() + IN_FLIGHT_GRACE_MS / 1000
            self._suspected.append(_WantedBlob(blob_id, due_s=due_s))

    def fragment_counts(self) -> frozenset[int]:
        """Returns the fragment counts of the known erasure-coded blobs. Thread-safe."""
        return self._comparison.fragment_counts

    @property
    def _has_compared_all(self) -> bool:
        return not self._needs_comparison and self._comparison.is_complete

    def step(self) -> int:
        """Does a bounded amount of work.

        Returns:
            The number of bytes transferred, or the equivalent cost of other work. The result is 0
                if there is currently no work.

        Raises:
            CorruptionError: The log or the index is unreadable.
            StorageFullError, DeviceError: The local devices cannot be written.
        """
        return self._passes.step()

    def _run_pass(self) -> Iterator[int]:
        """Detects newly missing blobs and fetches any that other nodes can supply."""
        is_current = self._ports.is_current()
        self._follow_changes(is_current=is_current)
        is_at_end = self._read_log()
        while self._removed:
            blob_id = self._removed.popleft()
            self._missing.setdefault(blob_id, _WantedBlob(blob_id))
        yield from self._inspect_due(self._pending)
        yield from self._inspect_due(self._suspected)
        self._has_read_log = is_current and is_at_end
        yield from self._compare()
        self._verify_fragments()
        self._report_missing()
        if self._missing:
            yield from self._fetch_missing()
            self._report_missing()
        self._save_cursor()
        yield from self._lost.review(self._ports.index, self.queue_repair)

    def _follow_changes(self, *, is_current: bool) -> None:
        """Starts a scan for missing blobs if the placement or the devices have changed."""
        members = self._ports.members
        self._removal.is_settled()
        lost_devices = self._ports.local.lost_devices()
        has_changed = self._comparison.follow_placement()
        if self._lost_devices != lost_devices:
            self._lost_devices = lost_devices
            self._needs_comparison = has_changed = True
        if has_changed:
            # The fragments are verified once more later, when all nodes know the change.
            self._is_inconclusive, self._verified_s = True, self._ports.clock.monotonic_s()
            self._report_missing()
        # A node that was out of contact may have built the same fragment number as this node.
        unreachable = {peer.name for peer in members.peers if peer.is_unreachable}
        if self._unreachable - unreachable or not is_current:
            self._is_inconclusive = True
        self._unreachable = unreachable

    def _report_missing(self) -> None:
        size_bytes = sum(each.size_bytes for each in self._missing.values())
        is_counted = self._has_compared_all and self._has_read_log
        is_counted = is_counted and not self._has_dropped and len(self._missing) < MISSING_MAX
        placement = self._comparison.map.fingerprint if is_counted else None
        self._ports.observer.is_missing(len(self._missing), size_bytes, placement)

    # --- Blobs referenced by the log

    def _read_log(self) -> bool:
        """Reads the next commands from the log, and queues the blobs that they reference.

        Returns whether all applied commands have been read.
        """
        with self._ports.index.snapshot() as snapshot:
            applied, _ = applied_position(snapshot)
        if self._position is None:
            self._position = self._first_position(applied)
            self._save_cursor()  # The cursor retains the log from now on.
        try:
            for entry in self._next_entries(self._position, applied):
                # HLC timestamps stay ahead of a wall clock that was set back.
                age_ms = self._ports.clock.wall_ms() - physical_ms_of(entry.hlc)
                due_s = (
                    self._ports.clock.monotonic_s() + (IN_FLIGHT_GRACE_MS - max(0, age_ms)) / 1000
                )
                for wanted in _referenced_by(entry, due_s):
                    self._comparison.record_reference(wanted.blob_id)
                    self._pending.append(wanted)
                self._position = entry.sequence_number
        except LogPositionLostError as error:
            _logger.warning("%s. Replica repair will run a full scan of all blobs instead", error)
            self._position = applied
            self._needs_comparison = True
        # Until the comparison is complete, missing blobs may be undetected.
        self._ports.observer.is_behind_by(applied - self._position + (not self._has_compared_all))
        return applied == self._position

    def _next_entries(self, position: int, applied: int) -> Sequence[LogEntry]:
        if applied < position:  # The log was truncated to before the cursor.
            raise LogPositionLostError(position, applied + 1)
        if applied == position or len(self._pending) >= PENDING_MAX:
            return ()
        return self._ports.log.read(position, applied, _READ_SIZE_BYTES)

    def _first_position(self, applied: int) -> int:
        try:
            position = self._ports.cursors.load(CURSOR_NAME)
        except CorruptionError as error:
            _logger.warning("%s. Replica repair will run a full scan of all blobs instead", error)
            position = None
        return applied if position is None else position

    def _save_cursor(self) -> None:
        """Saves the cursor at the position before the first unfinished command."""
        assert self._position is not None, "the log position must be loaded first"
        now_s = self._ports.clock.monotonic_s()
        if now_s - self._saved_s < _SAVE_INTERVAL_S:
            return
        numbers = [each.sequence_number for each in self._missing.values() if each.sequence_number]
        numbers += [each.sequence_number for each in itertools.islice(self._pending, 1)]
        position = min([self._position, *(number - 1 for number in numbers)])
        if position != self._saved_position:
            self._ports.cursors.save(CURSOR_NAME, position)
            self._saved_position, self._saved_s = position, now_s

    def _inspect_due(self, queue: deque[_WantedBlob]) -> Iterator[int]:
        """Checks whether each queued blob has arrived, once its grace period has expired."""
        now_s = self._ports.clock.monotonic_s()
        while queue and queue[0].due_s <= now_s:
            if len(self._missing) >= MISSING_MAX:
                return
            wanted = queue[0]
            # An entry from the log holds back the cursor, so an entry from `queue_check` must not
            # replace it.
            is_known = not wanted.sequence_number and wanted.blob_id in self._missing
            if not is_known and self._ports.members.should_hold_blob(wanted.blob_id):
                self._inspect(wanted)
            queue.popleft()
            yield _CHECK_COST_BYTES

    def _inspect(self, wanted: _WantedBlob) -> None:
        """Records a blob as missing if this node lacks it.

        If the local fragment may be a duplicate, it is queued for a check against the other
        holders.
        """
        blob_id = wanted.blob_id
        number = stored_fragment_number(self._ports.local, blob_id)
        if number is None:
            self._missing[blob_id] = wanted
        elif number != REPLICA and self._needs_census(blob_id, number):
            self._comparison.record_irregular(blob_id)
            self._unverified.append(blob_id)
            if len(self._unverified) >= BLOBS_PER_CENSUS:
                self._verify_fragments()

    def _needs_census(self, blob_id: BlobId, number: int) -> bool:
        """Returns whether this node's fragment must be checked against the other holders.

        A check is needed if the fragment may be a duplicate, or if the blob has too few holders to
        be readable. A fragment whose number equals this node's position among the holders is never
        treated as the duplicate.
        """
        holders = holders_of(self._ports.members.map, blob_id)
        is_too_few = sum(map(bool, holders)) < required_count(blob_id)
        return holders[number] != self._ports.members.local_name or is_too_few

    def _verify_fragments(self) -> None:
        """Checks the queued fragments against the other holders.

        A fragment is recorded as missing if it is a duplicate or if its blob is lost.
        """
        members, blob_ids, self._unverified = self._ports.members, self._unverified, []
        for census in census_of_holders(self._ports.local, members, members.map, blob_ids):
            if census.unreachable - self._unreachable:
                self._is_inconclusive = True
            if self._number_to_build(census) is not None or census.is_lost:
                self._missing.setdefault(census.blob_id, _WantedBlob(census.blob_id))

    def _number_to_build(self, census: Census) -> int | None:
        members = self._ports.members
        holders = holders_of(members.map, census.blob_id)
        return fragments_to_build(holders, census).get(members.local_name)

    def _is_referenced(self, blob_id: BlobId) -> bool:
        return bool(referenced_among(self._ports.index, [blob_id]))

    # --- Blobs referenced by the index

    def _compare(self) -> Iterator[int]:
        """Continues the comparison until the list of missing blobs is full."""
        comparison = self._comparison
        self._start_due_sweeps()
        while comparison.is_running and len(self._missing) < MISSING_MAX:
            if comparison.map is not self._ports.members.map:
                return  # The next pass adds the affected groups, which may be more urgent.
            comparison.advance(self._inspect_reference)
            yield _CHECK_COST_BYTES

    def _start_due_sweeps(self) -> None:
        comparison, now_s = self._comparison, self._ports.clock.monotonic_s()
        is_idle = not comparison.is_running
        if self._needs_comparison or (
            is_idle and now_s - self._compared_s >= COMPARISON_INTERVAL_S
        ):
            comparison.compare_all(is_routine=not (self._needs_comparison or self._has_dropped))
            self._needs_comparison = self._has_dropped = False
            self._compared_s = self._verified_s = now_s
        elif is_idle and self._is_inconclusive and now_s - self._verified_s >= RETRY_S:
            comparison.compare_irregular()
            self._is_inconclusive, self._verified_s = False, now_s

    def _inspect_reference(self, blob_id: BlobId) -> None:
        if blob_id not in self._missing:
            self._inspect(_WantedBlob(blob_id))

    # --- Fetching

    def _fetch_missing(self) -> Iterator[int]:
        """Tries to repair each missing blob once, starting with the least redundant blobs.

        If the list is full and no blob could be repaired, the list is cleared so that other blobs
        can be tried. A later comparison finds the dropped blobs again.
        """
        missing_count = len(self._missing)
        all_missing = list(self._missing)
        for start in range(0, len(all_missing), IDS_PER_REQUEST_MAX):
            page = all_missing[start : start + IDS_PER_REQUEST_MAX]
            yield from self._fetch_batches(page)
            rest = [blob_id for blob_id in page if blob_id in self._missing]
            for first in range(0, len(rest), BLOBS_PER_CENSUS):
                yield from self._fetch_after_census(rest[first : first + BLOBS_PER_CENSUS])
                if self._comparison.map is not self._ports.members.map:
                    break
            self._report_missing()
            if self._comparison.map is not self._ports.members.map:
                return  # The next pass plans for the new placement.
        if MISSING_MAX <= missing_count == len(self._missing):
            self._missing.clear()
            self._has_dropped = True
            self._compared_s = min(
                self._compared_s, self._ports.clock.monotonic_s() - COMPARISON_INTERVAL_S + RETRY_S
            )

    def _fetch_batches(self, blob_ids: Sequence[BlobId]) -> Iterator[int]:
        """Fetches small replicas in batches, without first asking which nodes have them.

        Does nothing while rebalancing is paused or several nodes are down, because the blobs must
        then be selected and ordered by their remaining redundancy.
        """
        members = self._ports.members
        if (
            not (self._fetcher.supports_batches and members.is_rebalancing_enabled)
            or len(self._unreachable) > 1
        ):
            return
        by_group: dict[int, list[BlobPeer]] = {}
        sources: dict[BlobId, list[BlobPeer]] = {}
        replicas = (each for each in blob_ids if coding_of(each) is None)
        for blob_id in referenced_among(self._ports.index, replicas):
            group = group_of(blob_id)
            if group not in by_group:
                is_local = members.should_hold_group(group)
                by_group[group] = self._fetcher.likely_sources(blob_id) if is_local else []
            if self._missing[blob_id].size_bytes <= CHUNK_SIZE_BYTES:
                sources[blob_id] = by_group[group]
        yield from self._fetcher.fetch_batches(sources, self._record_stored)

    def _fetch_after_census(self, blob_ids: Sequence[BlobId]) -> Iterator[int]:
        censuses = self._take_census(blob_ids)
        for census in censuses:
            wanted = self._missing[census.blob_id]
            wanted.size_bytes = census.size_bytes or wanted.size_bytes
        self._report_missing()
        censuses.sort(key=lambda each: (each.spare_count, not is_small_replica(each)))
        batch_size_max = (
            BLOBS_PER_CENSUS if self._fetcher.supports_batches else PARALLEL_FETCHES_MAX
        )
        batch: list[Census] = []
        for census in filter(self._should_fetch, censuses):
            is_small = is_small_replica(census)
            has_same_redundancy = bool(batch) and batch[0].spare_count == census.spare_count
            if batch and not (is_small and has_same_redundancy and len(batch) < batch_size_max):
                yield from self._fetch_small(batch)
                batch = []
            if is_small:
                batch.append(census)
            else:
                yield from self._fetch(census)
        yield from self._fetch_small(batch)

    def _take_census(self, blob_ids: Sequence[BlobId]) -> list[Census]:
        """Finds out which nodes have each blob.

        The nodes most likely to have a blob are asked first. The remaining nodes are asked only if
        those responses are not enough to plan the blob's repair.
        """
        local, members = self._ports.local, self._ports.members
        likely = {blob_id: self._likely_nodes(blob_id) for blob_id in blob_ids}
        censuses = take_census(local, members, blob_ids, lambda name, each: name in likely[each])
        inconclusive = [census for census in censuses if not self._is_sufficient(census)]
        extra_censuses = take_census(
            local,
            members,
            [each.blob_id for each in inconclusive],
            lambda name, blob: name not in likely[blob],
        )
        for census, rest in zip(inconclusive, extra_censuses, strict=True):
            census.add(rest)
        return censuses

    def _likely_nodes(self, blob_id: BlobId) -> set[str]:
        members = self._ports.members
        if coding_of(blob_id) is not None:
            return {members.local_name, *holders_of(members.map, blob_id)}
        return {
            members.local_name,
            *members.map.ranked(blob_id)[: members.map.policy.replica_count + 1],
        }

    def _is_sufficient(self, census: Census) -> bool:
        """Returns whether a blob's repair can be planned without asking the remaining nodes."""
        members, blob_id = self._ports.members, census.blob_id
        if census.spare_count < 0 or self._missing[blob_id].has_failed:
            return False
        if census.spare_count >= full_spare_count(blob_id, members.map.policy.replica_count):
            return True
        if not members.is_rebalancing_enabled:
            return False
        # If each other holder has a distinct fragment, only one number is left to build.
        other_holders = [
            name for name in holders_of(members.map, blob_id) if name != members.local_name
        ]
        return coding_of(blob_id) is None or census.is_complete_on(other_holders)

    def _should_fetch(self, census: Census) -> bool:
        """Returns whether a blob can be repaired now.

        A blob that is lost or needs no repair is removed from the list of missing blobs.
        """
        members, blob_id = self._ports.members, census.blob_id
        is_wanted = self._is_referenced(blob_id) and members.should_hold_blob(blob_id)
        if is_wanted and census.spare_count < 0:
            self._record_unreadable(census)
            return False
        if not is_wanted or self._is_stored_locally(census):
            del self._missing[blob_id]
            return False
        self._missing[blob_id].missing_since_s = None
        is_degraded = census.spare_count < full_spare_count(
            blob_id, members.map.policy.replica_count
        )
        return members.local_name not in census.unreachable and (
            members.is_rebalancing_enabled or is_degraded
        )

    def _is_stored_locally(self, census: Census) -> bool:
        if coding_of(census.blob_id) is None:
            return self._ports.members.local_name in census.fragment_numbers
        return self._number_to_build(census) is None

    def _record_unreadable(self, census: Census) -> None:
        wanted, now_s = self._missing[census.blob_id], self._ports.clock.monotonic_s()
        if not (census.is_lost and self._ports.is_current()):
            wanted.missing_since_s = None
        elif wanted.missing_since_s is None:
            wanted.missing_since_s = now_s
        elif now_s - wanted.missing_since_s >= LOST_AFTER_S:
            self._lost.add(census)
            del self._missing[census.blob_id]

    def _fetch_small(self, censuses: Sequence[Census]) -> Iterator[int]:
        stored = set((yield from self._fetcher.fetch_small(censuses)))
        for census in censuses:
            if census.blob_id in stored:
                self._record_stored(census.blob_id, census.size_bytes)
            else:
                yield from self._fetch(census)

    def _fetch(self, census: Census) -> Iterator[int]:
        is_replica = coding_of(census.blob_id) is None
        fetch = self._fetcher.fetch_replica if is_replica else self._build_fragment
        if (yield from fetch(census)):
            self._record_stored(census.blob_id, census.size_bytes)
        else:
            self._missing[census.blob_id].has_failed = True

    def _build_fragment(self, census: Census) -> Generator[int, None, bool]:
        """Builds a fragment that no other holder has.

        If this node's old fragment also exists elsewhere, the local copy is deleted only after the
        new fragment is complete.
        """
        members, blob_id = self._ports.members, census.blob_id
        cluster_map, number = members.map, self._number_to_build(census)
        has_duplicate = members.local_name in census.fragment_numbers
        if number is None or (has_duplicate and not self._removal.is_settled()):
            return False

        def may_store() -> bool:
            if members.map is not cluster_map:
                return False
            return not has_duplicate or self._removal.remove_duplicate(blob_id)

        is_stored = yield from self._fetcher.build_fragment(census, number, may_store)
        if is_stored and self._needs_census(blob_id, number):
            # A holder with another view of the cluster may be building the same number.
            self._comparison.record_irregular(blob_id)
            self._is_inconclusive = True
        return is_stored

    def _record_stored(self, blob_id: BlobId, size_bytes: int) -> None:
        self._ports.observer.fetched(size_bytes)
        del self._missing[blob_id]


def _referenced_by(entry: LogEntry, due_s: float) -> Iterator[_WantedBlob]:
    """Yields the new blobs that a command references, skipping any that it reuses."""
    command = decode_command(entry.payload)
    extents: Sequence[Extent] = ()
    match command:
        case (
            PutObject(shares_blobs=False)
            | PutPart(shares_blobs=False)
            | MoveContent()
            | MergeVersion(upload_id=b"")
        ):
            extents = command.content.extents
        case MoveExtent(shares_blobs=False):
            extents = (command.moved,)
        case _:
            pass
    for extent in extents:
        blob_id = BlobId(extent.blob_id)
        yield _WantedBlob(blob_id, entry.sequence_number, due_s, extent.size_bytes)
