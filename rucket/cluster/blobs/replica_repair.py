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
(`rucket.cluster.blobs.fragment_plan`), and deletes only a confirmed duplicate. A damaged file stays
in use, also as a source of its own repair, until its replacement is durable.

Each step does a limited amount of work and returns its cost, which `rucket.jobs.redundancy.repair`
uses to limit the rate. Work that waits for disks and peers goes into a queue, which that job
advances on several threads between the steps. Only the steps change the list of missing blobs.
"""

from __future__ import annotations

import itertools
import logging
import math
from collections import deque
from contextlib import nullcontext
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final, TypeVar

from rucket.cluster.blobs import blob_holds
from rucket.cluster.blobs.blob_fetching import CHUNK_SIZE_BYTES, BlobFetcher, is_small_replica
from rucket.cluster.blobs.census import (
    BLOBS_PER_CENSUS,
    REPLICA,
    Census,
    full_spare_count,
    required_count,
    stored_fragment_number,
    take_census,
)
from rucket.cluster.blobs.comparison import BlobComparison
from rucket.cluster.blobs.fragment_plan import fragments_to_build
from rucket.cluster.blobs.group_census import census_of_holders
from rucket.cluster.blobs.lost_blobs import LostBlobs
from rucket.cluster.blobs.missing_blobs import MissingBlobs, WantedBlob
from rucket.cluster.blobs.repair_estimate import RecentRate, UnlistedBytes
from rucket.cluster.blobs.surplus_removal import SurplusRemoval
from rucket.cluster.fragments.hedge_delay import HedgeDelay
from rucket.cluster.members import holders_of, slots_of
from rucket.cluster.placement import group_of
from rucket.cluster.slots import file_in, node_of, slots_on
from rucket.model.algorithms.work_queue import WorkQueue
from rucket.model.errors import CorruptionError, LogPositionLostError, NoFreeDiskError
from rucket.model.hlc import physical_ms_of
from rucket.model.identifiers.slot_ids import blob_of, slot_count_of, slot_ids
from rucket.model.messages.replica_messages import IDS_PER_REQUEST_MAX
from rucket.model.names import BlobId
from rucket.ports.cluster import RepairGaps, RepairProgress
from rucket.state.commands import (
    MergeVersion,
    MoveContent,
    MoveExtent,
    PutObject,
    PutPart,
    decode_command,
)
from rucket.state.rows import applied_number, referenced_among
from rucket.store.blobs.blob_ids import BlobKind, coding_of
from rucket.store.blobs.passes import PassRunner

if TYPE_CHECKING:
    from collections.abc import Callable, Generator, Iterable, Iterator, Mapping, Sequence

    from rucket.cluster.members import Members
    from rucket.cluster.placement import ClusterMap
    from rucket.model.jobs.holds import Hold
    from rucket.model.records import Extent
    from rucket.observe.metrics.repair_metrics import RepairMetrics
    from rucket.ports.clock import Clock
    from rucket.ports.index import IndexReader
    from rucket.ports.log import LogEntry, LogReader
    from rucket.ports.replicas import BlobPeer, ReplicaStore
    from rucket.ports.threads import Lock
    from rucket.store.log_cursors import LogCursors

K = TypeVar("K")
V = TypeVar("V")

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

REPLACEMENT_RETRY_S: Final = 30.0
"""The pause after a failed replacement of a damaged file, whose sources may be damaged too."""

BLOCKED_RETRY_S: Final = 30.0
"""The first pause before repair looks again for a disk for a fragment, unless the devices change.

The pause doubles up to `RETRY_S`, because each attempt opens the blob's fragments on all nodes.
"""

MISSING_MAX: Final = 10_000
PENDING_MAX: Final = 100_000
"""The maximum numbers of missing and pending blobs to track. They take up to 30 MB of memory."""

_SAVE_INTERVAL_S: Final = 1.0
_REPORT_INTERVAL_S: Final = 1.0
_READ_SIZE_BYTES: Final = 1024 * 1024
_READS_PER_PASS_MAX: Final = 16
_CHECK_COST_BYTES: Final = 4096
_RECORD_COST_BYTES: Final = 256
"""The cost of reading a log record. Its size does not count, because the log is read in order."""

_logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class RepairPorts:
    """The dependencies of replica repair.

    Attributes:
        local: The local blob store.
        index: An index reader for exclusive use by repair.
        is_current: See `SurplusRemoval`.
        lock: Protects the state that transfers share. Required if several threads run transfers.
        on_replaced: Takes the damaged copy of a blob out of use, once its replacement is durable.
        on_unrecoverable: Receives each blob that the reachable nodes may be unable to supply.
        available_bytes: Returns how much the space budget allows repair to write.
        is_converting: Returns whether the single copies of a converted server await re-encoding.
            Their replicas would need more space than their fragments.
    """

    local: ReplicaStore
    members: Members
    index: IndexReader
    log: LogReader
    cursors: LogCursors
    observer: RepairMetrics
    clock: Clock
    is_current: Callable[[], bool] = lambda: True
    lock: Lock = field(default_factory=nullcontext)
    on_replaced: Callable[[BlobId], None] = lambda _: None
    on_unrecoverable: Callable[[BlobId], None] = lambda _: None
    available_bytes: Callable[[], float] = lambda: math.inf
    is_converting: Callable[[], bool] = lambda: False


@dataclass(slots=True)
class _Outcome:
    """The result of a blob's transfer, which may have filled only some of this node's slots."""

    stored: list[BlobId] = field(default_factory=list)
    has_failed: bool = False
    lacks_disk: bool = False


class ReplicaRepairer:
    """A background job that repairs missing blobs in small steps.

    Blocks, and is not thread-safe.

    Attributes:
        queue: The work that the current pass is waiting for. Other threads may advance the queue,
            but not during a step.
        repaired_bytes: The total size of the replicas and fragments that repair has stored.
    """

    def __init__(self, ports: RepairPorts) -> None:
        self.queue = WorkQueue()
        self.repaired_bytes = 0
        self._ports = ports
        self._is_queue_shared = False
        self._complete_map: ClusterMap | None = None
        self._holds: tuple[Hold, ...] = ()
        self._pass_holds: dict[Hold, None] = {}
        self._position: int | None = None
        self._pending: deque[WantedBlob] = deque()
        self._missing = MissingBlobs()
        self._at_risk: set[BlobId] = set()
        self._unlisted: UnlistedBytes | None = None
        self._rate = RecentRate()
        self._earlier_writes_due_s = ports.clock.monotonic_s() + IN_FLIGHT_GRACE_MS / 1000
        self._reported_s = float("-inf")
        self._untried: dict[BlobId, None] = {}
        self._unopened: list[BlobId] = []
        self._removed: deque[BlobId] = deque()
        self._reported_damaged: deque[BlobId] = deque()
        self._damaged: set[BlobId] = set()
        self._suspected: deque[WantedBlob] = deque()
        self._comparison = BlobComparison(ports.local, ports.members, ports.index)
        self._needs_comparison = True
        self._compared_s = self._verified_s = float("-inf")
        self._saved_position = -1
        self._saved_s = float("-inf")
        self._has_read_log = self._has_dropped = self._was_current = False
        self._device_state: tuple[frozenset[int], int] = (frozenset(), 0)
        self._unverified: list[BlobId] = []
        self._is_inconclusive = False
        self._unreachable: set[str] = set()
        self._fetcher = BlobFetcher(
            ports.local, ports.members, ports.index, ports.lock, HedgeDelay(ports.clock)
        )
        self._removal = SurplusRemoval(ports.local, ports.members, ports.clock, ports.is_current)
        self._lost = LostBlobs(ports.local, ports.members, ports.observer, ports.clock)
        self._passes = PassRunner(self._run_pass)

    def queue_repair(self, blob_id: BlobId) -> None:
        """Queues the repair of a blob whose file was removed. Thread-safe and non-blocking."""
        self._removed.append(blob_id)

    def queue_replacement(self, blob_id: BlobId) -> None:
        """Queues the replacement of a damaged local file. Thread-safe and non-blocking."""
        self._reported_damaged.append(blob_id)

    def queue_check(self, blob_id: BlobId) -> None:
        """Queues a check of a blob that was not found on this node. Thread-safe and non-blocking.

        The blob may still be in flight. If the queue is full, a later comparison finds the blob.
        """
        if len(self._suspected) < PENDING_MAX:
            due_s = self._ports.clock.monotonic_s() + IN_FLIGHT_GRACE_MS / 1000
            self._suspected.append(WantedBlob(blob_of(blob_id), due_s=due_s))

    def holds(self) -> Sequence[Hold]:
        """Returns the reasons why the last pass left blobs missing. Thread-safe."""
        is_enabled = self._ports.members.is_rebalancing_enabled
        return [each for each in self._holds if each != blob_holds.PAUSED or not is_enabled]

    def fragment_counts(self) -> frozenset[int]:
        """Returns the shapes of the known erasure-coded blobs. Thread-safe."""
        return self._comparison.fragment_counts

    @property
    def is_repairing(self) -> bool:
        """Whether any blob is known to be missing."""
        return bool(self._missing)

    @property
    def is_complete(self) -> bool:
        """Whether a count has shown that this node has every blob that it should. Thread-safe."""
        return self._complete_map is self._ports.members.map

    @property
    def is_urgent(self) -> bool:
        """Whether a blob without a spare replica or fragment is waiting for repair."""
        return bool(self._at_risk)

    @property
    def _has_compared_all(self) -> bool:
        return not (self._needs_comparison or self._unopened) and self._comparison.is_complete

    def step(self, concurrency: int = 1) -> int:
        """Does a bounded amount of work.

        Args:
            concurrency: If it is above 1, the step leaves the work in `queue` to the caller.

        Returns:
            The number of bytes transferred, or the equivalent cost of other work. If the result is
                0 and the queue is empty, there is currently no work.

        Raises:
            CorruptionError: The log or the index is unreadable.
            StorageFullError, DeviceError: The local devices cannot be written.
        """
        self._is_queue_shared = self._fetcher.read_ahead.is_enabled = concurrency > 1
        return self._passes.step(lambda: self._is_queue_shared and bool(self.queue))

    def _run_queued(self, items: Iterable[Iterator[int]]) -> Iterator[int]:
        """Queues work, and yields until all of it has ended."""
        self.queue.extend(items)
        while self.queue:
            yield 0 if self._is_queue_shared else self.queue.advance()
        self.queue.raise_error()

    def _map(self, work: Callable[[K], V], keys: Sequence[K]) -> Generator[int, None, list[V]]:
        """Calls a thread-safe function for each key through the queue, and returns the results."""
        results: dict[K, V] = {}

        def call(key: K) -> Iterator[int]:
            results[key] = work(key)
            yield 0

        yield from self._run_queued(map(call, keys))
        return [results[key] for key in keys]

    def _run_pass(self) -> Iterator[int]:
        """Detects newly missing blobs and fetches any that other nodes can supply."""
        self.queue.cancel_waiting()  # The previous pass may have failed.
        yield from self._run_queued(())
        is_current = self._was_current = self._ports.is_current()
        self._follow_changes(is_current=is_current)
        is_at_end, unreported_bytes = yield from self._follow_log()
        while self._reported_damaged:
            self._damaged.add(file_id := self._reported_damaged.popleft())
            self._removed.append(file_id)
        while self._removed:
            blob_id = blob_of(self._removed.popleft())
            wanted = self._missing.setdefault(blob_id, WantedBlob(blob_id, file_count=0))
            wanted.file_count = min(wanted.file_count + 1, slot_count_of(blob_id))
            wanted.unblock()
        yield from self._inspect_due(self._pending)
        yield from self._inspect_due(self._suspected)
        self._has_read_log = is_current and is_at_end
        yield from self._compare()
        self._verify_fragments()
        self._follow_overflow()
        self._report_missing()
        self._pass_holds = {}
        if self._missing:
            try:
                yield from self._fetch_missing()
            finally:
                self._at_risk.clear()
            self._report_missing()
        self._holds = tuple(self._pass_holds)
        self._save_cursor()
        yield from self._lost.review(self._ports.index, self.queue_repair)
        if unreported_bytes:  # The job must not become idle while it can read more of the log.
            yield unreported_bytes

    def _follow_changes(self, *, is_current: bool) -> None:
        """Starts a scan for missing blobs if the placement or the devices have changed."""
        self._removal.is_settled()
        device_state = self._read_device_state()
        has_changed = self._comparison.follow_placement()
        if self._has_device_returned():
            # The comparison lists the blobs again that the device has not brought back.
            for blob_id in [each for each in self._missing if not self._is_damaged(each)]:
                del self._missing[blob_id]
        if self._device_state != device_state:
            self._device_state = device_state
            self._needs_comparison = has_changed = True
        if has_changed:
            self._unlisted = None
            for wanted in self._missing.values():
                wanted.unblock()
            # The fragments are verified once more later, when all nodes know the change.
            self._is_inconclusive, self._verified_s = True, self._ports.clock.monotonic_s()
            self._report_missing()
        self._follow_peers()
        self._is_inconclusive |= not is_current

    def _follow_peers(self) -> None:
        # A node that was out of contact may have built the same fragment number as this node.
        unreachable = {peer.name for peer in self._ports.members.peers if peer.is_unreachable}
        if self._unreachable - unreachable:
            self._is_inconclusive = True
        self._unreachable = unreachable

    def _follow_overflow(self) -> None:
        """Estimates the blobs that are unlisted because the list is full or the log is unread."""
        ports, count = self._ports, len(self._missing)
        if not self._was_current or (count < MISSING_MAX and self._has_read_log):
            self._unlisted = None
        elif self._unlisted is None and count > BLOBS_PER_CENSUS:
            self._unlisted = UnlistedBytes(ports.local, ports.members, ports.index, self._missing)

    def _report_missing(self) -> None:
        size_bytes = sum(each.size_bytes for each in self._missing.values())
        is_counted = self._has_compared_all and self._has_read_log
        is_counted = is_counted and not self._has_dropped and len(self._missing) < MISSING_MAX
        is_counted = is_counted and (bool(self._missing) or not self._has_new_losses())
        is_counted = is_counted and not self._awaits_earlier_writes()
        placement = self._comparison.map.fingerprint if is_counted else None
        lacks_data = bool(self._missing or self._lost or self._device_state[0])
        self._complete_map = self._comparison.map if is_counted and not lacks_data else None
        self._ports.observer.is_missing(len(self._missing), size_bytes, placement)
        self._ports.observer.has_gaps(None if placement is None else self._gaps(placement))
        self._reported_s = self._ports.clock.monotonic_s()
        self._ports.observer.progressed(self._progress(is_counted=is_counted))

    def _gaps(self, placement: int) -> RepairGaps | None:
        if self._has_new_losses():
            return None
        lost_devices, layouts = sorted(self._device_state[0]), sorted(self._comparison.layouts)
        counts = self._missing.largest_gaps()
        return RepairGaps(placement, *counts, tuple(lost_devices), tuple(layouts))

    def _has_new_losses(self) -> bool:
        """Returns whether a file or a device was lost after the current pass had started."""
        is_reported = bool(self._removed or self._reported_damaged)
        return is_reported or self._device_state != self._read_device_state()

    def _has_device_returned(self) -> bool:
        """Returns whether a device has come back since the current pass started."""
        return self._device_state[1] != self._ports.local.return_count()

    def _read_device_state(self) -> tuple[frozenset[int], int]:
        """Returns a value that also changes if a disk is lost and replaced between two calls."""
        return self._ports.local.lost_devices(), self._ports.local.return_count()

    def _report_if_due(self) -> None:
        if self._ports.clock.monotonic_s() - self._reported_s >= _REPORT_INTERVAL_S:
            self._report_missing()

    def _awaits_earlier_writes(self) -> bool:
        """Returns whether a blob that was written before this process started is unchecked."""
        return bool(self._pending) and self._pending[0].due_s < self._earlier_writes_due_s

    def _progress(self, *, is_counted: bool) -> RepairProgress:
        unlisted_bytes = 0 if is_counted else None
        if self._unlisted is not None:
            unlisted_bytes = self._unlisted.size_bytes
        elif is_counted and not self._missing:
            self._rate.reset()
            return RepairProgress(0)
        written_bytes, listed_bytes = self._fetcher.unfinished_bytes, self._missing.estimate_bytes()
        rate = self._rate.update(self._reported_s, self.repaired_bytes + written_bytes)
        if listed_bytes is None or unlisted_bytes is None or self._has_dropped:
            return RepairProgress()
        # Only a complete count can show that nothing remains.
        remaining_bytes = max(0, listed_bytes + unlisted_bytes - written_bytes) or None
        return RepairProgress(remaining_bytes, rate, self._ports.clock.wall_ms() if rate else 0)

    # --- Blobs referenced by the log

    def _follow_log(self) -> Generator[int, None, tuple[bool, int]]:
        """Reads a bounded part of the log.

        Returns:
            Whether all applied commands have been read, and a cost that is above 0 only if the next
                pass can read more commands at once.
        """
        for _ in range(_READS_PER_PASS_MAX):
            position = self._position
            is_at_end = self._read_log()
            assert self._position is not None, "reading the log loads the position"
            if is_at_end or self._position == position:
                return is_at_end, 0
            yield _RECORD_COST_BYTES * (self._position - (position or self._position))
        return False, _RECORD_COST_BYTES

    def _read_log(self) -> bool:
        """Reads the next commands from the log, and queues the blobs that they reference.

        Returns whether all applied commands have been read.
        """
        with self._ports.index.snapshot() as snapshot:
            applied = applied_number(snapshot)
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

    def _inspect_due(self, queue: deque[WantedBlob]) -> Iterator[int]:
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
                numbers = self._stored_numbers(wanted.blob_id)
                # A short-lived blob has been collected by now, and must not cause a census.
                is_stored = None not in numbers.values()
                if is_stored or referenced_among(self._ports.index, [wanted.blob_id]):
                    self._inspect(wanted, numbers)
            queue.popleft()
            yield _CHECK_COST_BYTES

    def _stored_numbers(self, blob_id: BlobId) -> dict[str, int | None]:
        """Returns the fragment number in each slot that placement assigns to this node."""
        local, members = self._ports.local, self._ports.members
        if coding_of(blob_id) is None:
            return {members.local_name: stored_fragment_number(local, blob_id)}
        return {
            slot: stored_fragment_number(local, file_in(slot, blob_id))
            for slot in members.assigned_slots(blob_id)
        }

    def _is_damaged(self, blob_id: BlobId) -> bool:
        return bool(self._damaged) and not self._damaged.isdisjoint(slot_ids(blob_id))

    def _inspect(self, wanted: WantedBlob, numbers: Mapping[str, int | None]) -> None:
        """Records a blob as missing if one of this node's slots has no fragment number.

        If a local fragment may be a duplicate, it is queued for a check against the other holders.
        """
        blob_id = wanted.blob_id
        if self._unlisted is not None:
            self._unlisted.exclude(blob_id)
        stored = {slot: number for slot, number in numbers.items() if number is not None}
        if len(stored) < len(numbers) or self._is_damaged(blob_id):
            wanted.file_count = len(numbers) - len(stored) or 1
            self._missing[blob_id] = wanted
        elif self._needs_census(blob_id, stored):
            self._comparison.record_irregular(blob_id)
            self._unverified.append(blob_id)
            if len(self._unverified) >= BLOBS_PER_CENSUS:
                self._verify_fragments()

    def _needs_census(self, blob_id: BlobId, numbers: Mapping[str, int]) -> bool:
        """Returns whether the fragments in some slots must be checked against the other holders.

        A check is needed if a fragment may be a duplicate, or if the blob has too few holders to be
        readable. A fragment whose number equals its slot's position among the holders is never
        treated as the duplicate.
        """
        if REPLICA in numbers.values():
            return False
        holders = slots_of(self._ports.members.map, blob_id)
        is_too_few = sum(map(bool, holders)) < required_count(blob_id)
        return is_too_few or any(holders[number] != slot for slot, number in numbers.items())

    def _verify_fragments(self) -> None:
        """Checks the queued fragments against the other holders.

        A fragment is recorded as missing if it is a duplicate or if its blob is lost.
        """
        members, blob_ids, self._unverified = self._ports.members, self._unverified, []
        for census in census_of_holders(self._ports.local, members, members.map, blob_ids):
            if census.unreachable - self._unreachable:
                self._is_inconclusive = True
            if self._numbers_to_build(census) or census.is_lost:
                self._missing.setdefault(census.blob_id, WantedBlob(census.blob_id))

    def _numbers_to_build(self, census: Census) -> dict[str, int]:
        """Returns the fragment number for each of this node's slots that needs a new file."""
        members, blob_id = self._ports.members, census.blob_id
        plan = fragments_to_build(slots_of(members.map, blob_id), census)
        numbers = {slot: plan[slot] for slot in plan if node_of(slot) == members.local_name}
        for slot in slots_on(members.local_name, blob_id):
            if file_in(slot, blob_id) in self._damaged and slot in census.fragment_numbers:
                numbers[slot] = census.fragment_numbers[slot]
        return numbers

    # --- Blobs referenced by the index

    def _compare(self) -> Iterator[int]:
        """Continues the comparison until the list of missing blobs is full."""
        comparison = self._comparison
        self._start_due_sweeps()
        while comparison.is_running and len(self._missing) < MISSING_MAX:
            if comparison.map is not self._ports.members.map:
                break  # The next pass adds the affected groups, which may be more urgent.
            comparison.advance(self._inspect_reference)
            if len(self._unopened) >= min(BLOBS_PER_CENSUS, MISSING_MAX - len(self._missing)):
                yield from self._inspect_unopened()
            yield _CHECK_COST_BYTES
        yield from self._inspect_unopened()

    def _start_due_sweeps(self) -> None:
        comparison, now_s = self._comparison, self._ports.clock.monotonic_s()
        is_idle = not comparison.is_running
        if self._needs_comparison or (
            is_idle and now_s - self._compared_s >= COMPARISON_INTERVAL_S
        ):
            comparison.compare_all(is_routine=not (self._needs_comparison or self._has_dropped))
            self._needs_comparison = self._has_dropped = False
            self._compared_s = self._verified_s = now_s
            self._unlisted = None
        elif is_idle and self._is_inconclusive and now_s - self._verified_s >= RETRY_S:
            comparison.compare_irregular()
            self._is_inconclusive, self._verified_s = False, now_s

    def _inspect_reference(self, blob_id: BlobId) -> None:
        if blob_id in self._missing:
            return
        if self._is_queue_shared and coding_of(blob_id) is not None:
            self._unopened.append(blob_id)
        else:
            self._inspect(WantedBlob(blob_id), self._stored_numbers(blob_id))

    def _inspect_unopened(self) -> Iterator[int]:
        """Opens fragments concurrently, because the seeks of intact disks would delay a rebuild."""
        found = yield from self._map(self._stored_numbers, self._unopened)
        for blob_id, numbers in zip(self._unopened, found, strict=True):
            if blob_id not in self._missing:
                self._inspect(WantedBlob(blob_id), numbers)
        self._unopened.clear()

    # --- Fetching

    def _fetch_missing(self) -> Iterator[int]:
        """Tries to repair each missing blob once, starting with the least redundant blobs.

        If the list is full and no blob could be repaired, the list is cleared so that other blobs
        can be tried. A later comparison finds the dropped blobs again.
        """
        if self._has_device_returned():
            return
        missing_count, is_converting = len(self._missing), self._ports.is_converting()
        if missing_count > BLOBS_PER_CENSUS:
            yield from self._survey()
        now_s = self._ports.clock.monotonic_s()
        self._untried = {
            blob_id: None
            for blob_id, each in self._missing.items()
            if each.blocked_until_s <= now_s
        }
        if len(self._untried) < missing_count:
            self._pass_holds[blob_holds.NO_FREE_DISK] = None
        if is_converting:
            self._postpone_files()
        while self._untried:
            yield from self._fetch_untried()
            if self._needs_new_pass():
                return
        if MISSING_MAX <= missing_count == len(self._missing):
            self._missing.clear()
            self._has_dropped = True
            self._compared_s = min(
                self._compared_s, self._ports.clock.monotonic_s() - COMPARISON_INTERVAL_S + RETRY_S
            )

    def _postpone_files(self) -> None:
        """Leaves blobs in separate files to re-encoding, and drops those that it replaced."""
        files = [each for each in self._untried if each[0] == BlobKind.FILE]
        referenced = set(referenced_among(self._ports.index, files))
        for blob_id in files:
            del self._untried[blob_id]
            if blob_id not in referenced:
                del self._missing[blob_id]
        if referenced:
            self._pass_holds[blob_holds.AWAITS_ENCODING] = None

    def _survey(self) -> Iterator[int]:
        """Finds out the redundancy and the size of the blobs that are new in the list."""
        runs = self._missing.unsurveyed()
        for start in range(0, len(runs), BLOBS_PER_CENSUS):
            page = runs[start : start + BLOBS_PER_CENSUS]
            censuses = yield from self._take_census([run[0].blob_id for run in page])
            for run, census in zip(page, censuses, strict=True):
                for wanted in run:
                    wanted.survey = census
            yield len(page) * _CHECK_COST_BYTES

    def _rank_untried(self) -> list[list[BlobId]]:
        """Groups the untried blobs by redundancy, and records which of them have no spare."""
        levels = self._missing.by_spare_count(self._untried, self._ports.members, self._unreachable)
        self._at_risk = set(levels.get(0, ()))
        # A single census orders a short list more accurately.
        is_short = len(self._untried) <= BLOBS_PER_CENSUS
        return [list(self._untried)] if is_short else list(levels.values())

    def _needs_new_pass(self) -> bool:
        """Returns whether the placement or a device has changed, or more blobs can be listed."""
        if self._has_device_returned():
            return True
        may_list = self._was_current and self._unlisted is None and self._awaits_earlier_writes()
        if may_list and self._ports.clock.monotonic_s() >= self._earlier_writes_due_s:
            return True
        has_caught_up = not self._was_current and self._ports.is_current()
        return has_caught_up or self._comparison.map is not self._ports.members.map

    def _is_outdated(self, unreachable: set[str]) -> bool:
        """Returns whether a new pass is needed, or a further node has become unreachable."""
        self._follow_peers()
        return self._needs_new_pass() or not self._unreachable <= unreachable

    def _fetch_untried(self) -> Iterator[int]:
        """Repairs blobs in order of redundancy, until that order is outdated."""
        unreachable = self._unreachable
        for level in self._rank_untried():
            for start in range(0, len(level), IDS_PER_REQUEST_MAX):
                page = level[start : start + IDS_PER_REQUEST_MAX]
                yield from self._fetch_batches(page)
                rest = [blob_id for blob_id in page if blob_id in self._missing]
                for first in range(0, len(rest) or 1, BLOBS_PER_CENSUS):
                    if self._unlisted is not None:
                        yield from self._unlisted.advance()
                    yield from self._fetch_after_census(rest[first : first + BLOBS_PER_CENSUS])
                    if self._is_outdated(unreachable):
                        return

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
        sizes = (self._missing[each].size_bytes or CHUNK_SIZE_BYTES for each in sources)
        if sources and sum(sizes) > self._ports.available_bytes():
            return  # The census decides about each blob.
        for cost_bytes in self._fetcher.fetch_batches(sources, self._record_stored):
            self._report_if_due()
            yield cost_bytes

    def _fetch_after_census(self, blob_ids: Sequence[BlobId]) -> Iterator[int]:
        censuses = yield from self._take_census(blob_ids)
        self._follow_peers()
        unreachable, fetchable = self._unreachable, []
        referenced = set(referenced_among(self._ports.index, blob_ids))
        for census in censuses:
            if self._should_fetch(census, is_referenced=census.blob_id in referenced):
                fetchable.append(census)
            else:
                self._record_tried(census.blob_id)
        fetchable = self._within_budget(fetchable)
        self._report_missing()
        batch_size_max = (
            BLOBS_PER_CENSUS if self._fetcher.supports_batches else PARALLEL_FETCHES_MAX
        )
        for spare_count in sorted({each.spare_count for each in fetchable}):
            level = [each for each in fetchable if each.spare_count == spare_count]
            small = list(filter(is_small_replica, level))
            for start in range(0, len(small), batch_size_max):
                yield from self._fetch_small(small[start : start + batch_size_max])
            yield from self._transfer([each for each in level if each.blob_id in self._missing])
            if self._is_outdated(unreachable):
                return

    def _within_budget(self, censuses: Sequence[Census]) -> list[Census]:
        """Returns the blobs that fit into the space budget, and holds the remaining blobs.

        A blob that one more failure would destroy may use the space of clients. So may the
        replacement of a damaged file, which frees that file.
        """
        available_bytes = self._ports.available_bytes() if censuses else 0
        allowed = []
        for census in sorted(censuses, key=lambda each: each.spare_count):
            is_exempt = census.spare_count == 0 or self._is_damaged(census.blob_id)
            if is_exempt or census.size_bytes <= available_bytes:
                available_bytes -= census.size_bytes
                allowed.append(census)
            else:
                self._pass_holds[blob_holds.LOW_SPACE] = None
                self._record_tried(census.blob_id)
        return allowed

    def _take_census(self, blob_ids: Sequence[BlobId]) -> Generator[int, None, list[Census]]:
        """Finds out which nodes have each blob.

        The nodes most likely to have a blob are asked first. The remaining nodes are asked only if
        those responses are not enough to plan the blob's repair.
        """
        likely = {blob_id: self._likely_nodes(blob_id) for blob_id in blob_ids}
        censuses = [Census(blob_id) for blob_id in blob_ids]
        yield from self._query_nodes(censuses, lambda name, each: name in likely[each])
        inconclusive = [census for census in censuses if not self._is_sufficient(census)]
        yield from self._query_nodes(inconclusive, lambda name, each: name not in likely[each])
        for census in censuses:
            wanted = self._missing[census.blob_id]
            wanted.survey, wanted.size_bytes = census, census.size_bytes or wanted.size_bytes
            if census.spare_count == 0:
                self._at_risk.add(census.blob_id)
            else:
                self._at_risk.discard(census.blob_id)
        return censuses

    def _query_nodes(
        self, censuses: Sequence[Census], is_requested: Callable[[str, BlobId], bool]
    ) -> Iterator[int]:
        """Queries the nodes concurrently, and adds their responses to the censuses."""
        local, members = self._ports.local, self._ports.members
        by_blob = {census.blob_id: census for census in censuses}

        def query(node: str) -> list[Census]:
            blob_ids = [each for each in by_blob if is_requested(node, each)]
            return take_census(local, members, blob_ids, lambda name, _: name == node)

        nodes = [members.local_name, *(peer.name for peer in members.peers)] if censuses else []
        for response in itertools.chain.from_iterable((yield from self._map(query, nodes))):
            by_blob[response.blob_id].add(response)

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
        # If each other holder has a distinct fragment, only this node's numbers are left to build.
        other_holders = [
            slot for slot in slots_of(members.map, blob_id) if node_of(slot) != members.local_name
        ]
        return coding_of(blob_id) is None or census.is_complete_on(other_holders)

    def _should_fetch(self, census: Census, *, is_referenced: bool) -> bool:
        """Returns whether a blob can be repaired now.

        A blob that is lost or needs no repair is removed from the list of missing blobs.
        """
        members, blob_id = self._ports.members, census.blob_id
        is_wanted = is_referenced and members.should_hold_blob(blob_id)
        if is_wanted and census.spare_count < 0:
            self._record_unreadable(census)
            return False
        if not is_wanted or self._is_stored_locally(census):
            del self._missing[blob_id]
            self._damaged.difference_update(slot_ids(blob_id))
            return False
        wanted = self._missing[blob_id]
        wanted.missing_since_s = None
        is_postponed = wanted.has_failed and self._ports.clock.monotonic_s() < wanted.due_s
        if is_postponed and self._is_damaged(blob_id):
            self._pass_holds[blob_holds.REPLACEMENT_FAILED] = None
            return False
        is_degraded = census.spare_count < full_spare_count(
            blob_id, members.map.policy.replica_count
        )
        if members.local_name in census.unreachable:
            self._pass_holds[blob_holds.DEVICE_UNREADABLE] = None
            return False
        if not (members.is_rebalancing_enabled or is_degraded or self._is_damaged(blob_id)):
            self._pass_holds[blob_holds.PAUSED] = None
            return False
        return True

    def _is_stored_locally(self, census: Census) -> bool:
        if coding_of(census.blob_id) is None:
            is_stored = self._ports.members.local_name in census.fragment_numbers
            return is_stored and census.blob_id not in self._damaged
        return not self._numbers_to_build(census)

    def _record_unreadable(self, census: Census) -> None:
        wanted, now_s = self._missing[census.blob_id], self._ports.clock.monotonic_s()
        self._report_unrecoverable(wanted)
        if not (census.is_lost and self._ports.is_current()):
            hold = blob_holds.NOT_CURRENT if census.is_lost else blob_holds.SOURCES_UNAVAILABLE
            self._pass_holds[hold] = None
            wanted.missing_since_s = None
        elif wanted.missing_since_s is None:
            wanted.missing_since_s = now_s
        elif now_s - wanted.missing_since_s >= LOST_AFTER_S:
            self._lost.add(census)
            del self._missing[census.blob_id]

    def _record_failure(self, wanted: WantedBlob) -> None:
        wanted.has_failed = True
        wanted.due_s = self._ports.clock.monotonic_s() + REPLACEMENT_RETRY_S
        self._report_unrecoverable(wanted)

    def _report_unrecoverable(self, wanted: WantedBlob) -> None:
        now_s = self._ports.clock.monotonic_s()
        if now_s - wanted.reported_s >= RETRY_S and self._ports.is_current():
            wanted.reported_s = now_s
            self._ports.on_unrecoverable(wanted.blob_id)

    def _fetch_small(self, censuses: Sequence[Census]) -> Iterator[int]:
        stored = set((yield from self._fetcher.fetch_small(censuses)))
        for census in censuses:
            if census.blob_id in stored:
                self._record_stored(census.blob_id, census.size_bytes)

    def _transfer(self, censuses: Sequence[Census]) -> Iterator[int]:
        """Copies or rebuilds blobs through the queue, until their order is outdated."""
        outcomes: deque[tuple[Census, _Outcome]] = deque()

        def transfer(census: Census) -> Iterator[int]:
            if coding_of(census.blob_id) is not None:
                outcomes.append((census, (yield from self._build_fragments(census))))
            elif (yield from self._fetcher.fetch_replica(census)):
                outcomes.append((census, _Outcome([census.blob_id])))
            else:
                outcomes.append((census, _Outcome(has_failed=True)))

        unreachable = self._unreachable
        for cost_bytes in self._run_queued(map(transfer, censuses)):
            yield cost_bytes
            while outcomes:
                self._record_outcome(*outcomes.popleft())
            if self._is_outdated(unreachable):
                self.queue.cancel_waiting()
            if self._unreachable != unreachable:
                unreachable = self._unreachable
                self._rank_untried()
            self._report_if_due()

    def _record_outcome(self, census: Census, outcome: _Outcome) -> None:
        wanted = self._missing[census.blob_id]
        for file_id in outcome.stored:
            self._record_file(file_id, census.size_bytes)
        wanted.file_count = max(1, wanted.file_count - len(outcome.stored))
        self._record_tried(census.blob_id)
        if outcome.has_failed:
            self._record_failure(wanted)
        elif outcome.lacks_disk:
            wanted.pause_s = min(2 * wanted.pause_s or BLOCKED_RETRY_S, RETRY_S)
            wanted.blocked_until_s = self._ports.clock.monotonic_s() + wanted.pause_s
            self._pass_holds[blob_holds.NO_FREE_DISK] = None
        else:
            del self._missing[census.blob_id]

    def _build_fragments(self, census: Census) -> Generator[int, None, _Outcome]:
        """Fills this node's slots. Several threads may build fragments of different blobs."""
        cluster_map, numbers = self._ports.members.map, self._numbers_to_build(census)
        outcome = _Outcome(has_failed=not numbers)
        held = set(census.fragment_numbers.values())
        # If there are too few disks, the fragments that add redundancy come first.
        numbers = dict(sorted(numbers.items(), key=lambda each: (each[1] in held, each[0])))
        outcome.stored += yield from self._build_together(census, cluster_map, numbers)
        for slot, number in numbers.items():
            file_id = file_in(slot, census.blob_id)
            if file_id in outcome.stored:
                continue
            try:
                if not self._ports.local.has_disk_for(file_id):
                    outcome.lacks_disk = True
                elif (yield from self._build_fragment(census, cluster_map, slot, number)):
                    outcome.stored.append(file_id)
                else:
                    outcome.has_failed = True
                    break
            except NoFreeDiskError:
                outcome.lacks_disk = True
        return outcome

    def _build_together(
        self, census: Census, cluster_map: ClusterMap, numbers: Mapping[str, int]
    ) -> Generator[int, None, list[BlobId]]:
        """Fills all empty and damaged slots at once, if one of them needs the whole blob anyway.

        A slot with a duplicate is left out, because its old file must be removed under a guard.
        """
        members, blob_id = self._ports.members, census.blob_id
        intact = {
            slot: number
            for slot, number in census.fragment_numbers.items()
            if slot not in numbers or file_in(slot, blob_id) not in self._damaged
        }
        slots = {file_in(slot, blob_id): slot for slot in numbers if slot not in intact}
        wanted = {file_id: numbers[slot] for file_id, slot in slots.items()}
        if len(wanted) <= 1 or set(wanted.values()) <= set(intact.values()):
            return []
        stored = yield from self._fetcher.rebuild_together(
            census, wanted, lambda: members.map is cluster_map
        )
        for file_id in stored:
            self._record_built(blob_id, slots[file_id], wanted[file_id])
        return stored

    def _build_fragment(
        self, census: Census, cluster_map: ClusterMap, slot: str, number: int
    ) -> Generator[int, None, bool]:
        """Builds a fragment that no other holder has.

        If the slot's old fragment also exists elsewhere, the local copy is deleted only after the
        new fragment is complete.
        """
        members, blob_id = self._ports.members, census.blob_id
        file_id = file_in(slot, blob_id)
        has_duplicate = slot in census.fragment_numbers and file_id not in self._damaged
        with self._ports.lock:
            if has_duplicate and not self._removal.is_settled():
                self._pass_holds[blob_holds.unsettled(is_current=self._was_current)] = None
                return False

        def may_store() -> bool:
            if members.map is not cluster_map:
                return False
            return not has_duplicate or self._removal.remove_duplicate(file_id)

        is_stored = yield from self._fetcher.build_fragment(census, number, may_store, file_id)
        if is_stored:
            self._record_built(blob_id, slot, number)
        return is_stored

    def _record_built(self, blob_id: BlobId, slot: str, number: int) -> None:
        if self._needs_census(blob_id, {slot: number}):
            # A holder with another view of the cluster may be building the same number.
            self._comparison.record_irregular(blob_id)
            self._is_inconclusive = True

    def _record_stored(self, blob_id: BlobId, size_bytes: int) -> None:
        self._record_file(blob_id, size_bytes)
        del self._missing[blob_id]
        self._record_tried(blob_id)

    def _record_file(self, file_id: BlobId, size_bytes: int) -> None:
        self._ports.observer.fetched(size_bytes)
        self.repaired_bytes += size_bytes
        if file_id in self._damaged:
            self._damaged.remove(file_id)
            self._ports.on_replaced(file_id)

    def _record_tried(self, blob_id: BlobId) -> None:
        self._untried.pop(blob_id, None)
        self._at_risk.discard(blob_id)


def _referenced_by(entry: LogEntry, due_s: float) -> Iterator[WantedBlob]:
    """Yields the new blobs that a command references, skipping any that it reuses."""
    command = decode_command(entry.payload) if entry.payload else None  # Outlines omit payloads.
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
        yield WantedBlob(blob_id, entry.sequence_number, due_s, extent.size_bytes)
