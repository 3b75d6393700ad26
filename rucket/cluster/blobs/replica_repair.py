"""Replica repair: a node fetches the replicas and builds the fragments that it lacks.

::

    log tail: new blobs that have not arrived after some seconds ──┐
    comparison: referenced blobs that are not stored here ─────────┤
    scrubber: damaged or absent blobs ─────────────────────────────┼──> missing
    holder query: a fragment that another holder also has ─────────┘

This module finds the missing blobs and reports the progress. `rucket.cluster.blobs.repair_log_tail`
reads the log, and `rucket.cluster.blobs.repair_transfers` repairs the blobs.

Other missing blobs are found by comparing the references in the index with the stored blobs
(`rucket.cluster.blobs.comparison`). The comparison covers all of this node's placement groups after
each start, after the loss of a device, and every `COMPARISON_INTERVAL_S`. After a placement change,
it covers only the affected groups.

Each step does a limited amount of work and returns its cost, which `rucket.jobs.redundancy.repair`
uses to limit the rate. Work that waits for disks and peers goes into a queue, which that job
advances on several threads between the steps. Only the steps change the list of missing blobs.
"""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, Final

from rucket.cluster.blobs import blob_holds
from rucket.cluster.blobs.blob_fetching import BlobFetcher
from rucket.cluster.blobs.census import (
    BLOBS_PER_CENSUS,
    stored_fragment_number,
)
from rucket.cluster.blobs.comparison import BlobComparison
from rucket.cluster.blobs.group_census import census_of_holders
from rucket.cluster.blobs.lost_blobs import LostBlobs
from rucket.cluster.blobs.missing_blobs import MissingBlobs, WantedBlob
from rucket.cluster.blobs.repair_estimate import RecentRate, UnlistedBytes
from rucket.cluster.blobs.repair_log_tail import PENDING_MAX, LogTail
from rucket.cluster.blobs.repair_queue import RepairQueue
from rucket.cluster.blobs.repair_transfers import CHECK_COST_BYTES, PassCallbacks, RepairTransfers
from rucket.cluster.blobs.slot_building import SlotBuilder
from rucket.cluster.blobs.surplus_deletion import SurplusDeletion
from rucket.cluster.fragments.hedge_delay import HedgeDelay
from rucket.cluster.slots import file_in
from rucket.model.identifiers.slot_ids import blob_of, slot_count_of
from rucket.ports.cluster import RepairGaps, RepairProgress
from rucket.state.rows import referenced_among
from rucket.store.blobs.blob_ids import coding_of
from rucket.store.blobs.passes import PassRunner

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from rucket.cluster.blobs.repair_ports import RepairPorts
    from rucket.cluster.placement import ClusterMap
    from rucket.model.jobs.holds import Hold
    from rucket.model.names import BlobId


COMPARISON_INTERVAL_S: Final = 24 * 60 * 60.0

RETRY_S: Final = 10 * 60.0
"""The minimum delay before an inconclusive comparison is repeated."""


MISSING_MAX: Final = 10_000
"""The maximum number of missing blobs to track."""

_REPORT_INTERVAL_S: Final = 1.0


class ReplicaRepairer:
    """A background job that repairs missing blobs in small steps.

    Blocks, and is not thread-safe.

    Attributes:
        queue: The work that the current pass is waiting for. Other threads may advance the queue,
            but not during a step.
    """

    def __init__(self, ports: RepairPorts) -> None:
        self.queue = RepairQueue()
        self._ports = ports
        self._complete_map: ClusterMap | None = None
        self._holds: tuple[Hold, ...] = ()
        self._pass_holds: dict[Hold, None] = {}
        self._missing = MissingBlobs()
        self._unlisted: UnlistedBytes | None = None
        self._rate = RecentRate()
        self._reported_s = float("-inf")
        self._unopened: list[BlobId] = []
        self._removed: deque[BlobId] = deque()
        self._reported_damaged: deque[BlobId] = deque()
        self._suspected: deque[WantedBlob] = deque()
        self._comparison = BlobComparison(ports.local, ports.members, ports.index)
        self._needs_comparison = True
        self._compared_s = self._verified_s = float("-inf")
        self._has_read_log = self._has_dropped = self._was_current = False
        self._device_state: tuple[frozenset[int], int] = (frozenset(), 0)
        self._unverified: list[BlobId] = []
        self._is_inconclusive = False
        self._unreachable: set[str] = set()
        self._fetcher = BlobFetcher(
            ports.local, ports.members, ports.index, ports.lock, HedgeDelay(ports.clock)
        )
        self._removal = SurplusDeletion(ports.local, ports.members, ports.clock, ports.is_current)
        self._lost = LostBlobs(ports.local, ports.members, ports.observer, ports.clock)
        self._log = LogTail(
            ports, self._comparison.record_reference, self._request_comparison, self._report_lag
        )
        self._slots = SlotBuilder(
            ports,
            self._fetcher,
            self._removal,
            self._missing.damaged,
            on_irregular=self._verify_later,
            on_unsettled=lambda: self._hold(blob_holds.unsettled(is_current=self._was_current)),
        )
        callbacks = PassCallbacks(
            unreachable=lambda: self._unreachable,
            follow_peers=self._follow_peers,
            needs_new_pass=self._needs_new_pass,
            hold=self._hold,
            report=self._report_missing,
            report_if_due=self._report_if_due,
            advance_estimate=self._advance_estimate,
        )
        self._transfers = RepairTransfers(
            ports, self._missing, self._lost, self.queue, self._fetcher, self._slots, callbacks
        )
        self._passes = PassRunner(self._run_pass)

    @property
    def repaired_bytes(self) -> int:
        """The total size of the replicas and fragments that repair has stored."""
        return self._transfers.repaired_bytes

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
            self._suspected.append(WantedBlob(blob_of(blob_id), due_s=self._log.due_s()))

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
        return self._transfers.is_urgent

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
        self.queue.is_shared = self._fetcher.read_ahead.is_enabled = concurrency > 1
        return self._passes.step(lambda: self.queue.is_shared and bool(self.queue))

    def _run_pass(self) -> Iterator[int]:
        """Detects newly missing blobs and fetches any that other nodes can supply."""
        self.queue.cancel_waiting()  # The previous pass may have failed.
        yield from self.queue.run(())
        is_current = self._was_current = self._ports.is_current()
        self._follow_changes(is_current=is_current)
        is_at_end, unreported_bytes = yield from self._log.follow()
        while self._reported_damaged:
            self._missing.damaged.add(file_id := self._reported_damaged.popleft())
            self._removed.append(file_id)
        while self._removed:
            blob_id = blob_of(self._removed.popleft())
            wanted = self._missing.setdefault(blob_id, WantedBlob(blob_id, file_count=0))
            wanted.file_count = min(wanted.file_count + 1, slot_count_of(blob_id))
            wanted.unblock()
        yield from self._inspect_due(self._log.pending)
        yield from self._inspect_due(self._suspected)
        self._has_read_log = is_current and is_at_end
        yield from self._compare()
        self._verify_fragments()
        self._follow_overflow()
        self._report_missing()
        self._pass_holds = {}
        if self._missing:
            yield from self._fetch_missing()
            self._report_missing()
        self._holds = tuple(self._pass_holds)
        self._log.save_cursor(self._missing.values())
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
            for blob_id in [each for each in self._missing if not self._missing.is_damaged(each)]:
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

    def _advance_estimate(self) -> Iterator[int]:
        if self._unlisted is not None:
            yield from self._unlisted.advance()

    def _hold(self, hold: Hold) -> None:
        self._pass_holds[hold] = None

    def _report_lag(self, unread_count: int) -> None:
        # Until the comparison is complete, missing blobs may be undetected.
        self._ports.observer.is_behind_by(unread_count + (not self._has_compared_all))

    def _report_missing(self) -> None:
        size_bytes = sum(each.size_bytes for each in self._missing.values())
        is_counted = self._has_compared_all and self._has_read_log
        is_counted = is_counted and not self._has_dropped and len(self._missing) < MISSING_MAX
        is_counted = is_counted and (bool(self._missing) or not self._has_new_losses())
        is_counted = is_counted and not self._log.awaits_earlier_writes()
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
            yield CHECK_COST_BYTES

    def _stored_numbers(self, blob_id: BlobId) -> dict[str, int | None]:
        """Returns the fragment number in each slot that placement assigns to this node."""
        local, members = self._ports.local, self._ports.members
        if coding_of(blob_id) is None:
            return {members.local_name: stored_fragment_number(local, blob_id)}
        return {
            slot: stored_fragment_number(local, file_in(slot, blob_id))
            for slot in members.assigned_slots(blob_id)
        }

    def _inspect(self, wanted: WantedBlob, numbers: Mapping[str, int | None]) -> None:
        """Records a blob as missing if one of this node's slots has no fragment number.

        If a local fragment may be a duplicate, it is queued for a check against the other holders.
        """
        blob_id = wanted.blob_id
        if self._unlisted is not None:
            self._unlisted.exclude(blob_id)
        stored = {slot: number for slot, number in numbers.items() if number is not None}
        if len(stored) < len(numbers) or self._missing.is_damaged(blob_id):
            wanted.file_count = len(numbers) - len(stored) or 1
            self._missing[blob_id] = wanted
        elif self._slots.needs_census(blob_id, stored):
            self._comparison.record_irregular(blob_id)
            self._unverified.append(blob_id)
            if len(self._unverified) >= BLOBS_PER_CENSUS:
                self._verify_fragments()

    def _verify_later(self, blob_id: BlobId) -> None:
        self._comparison.record_irregular(blob_id)
        self._is_inconclusive = True

    def _verify_fragments(self) -> None:
        """Checks the queued fragments against the other holders.

        A fragment is recorded as missing if it is a duplicate or if its blob is lost.
        """
        members, blob_ids, self._unverified = self._ports.members, self._unverified, []
        for census in census_of_holders(self._ports.local, members, members.map, blob_ids):
            if census.unreachable - self._unreachable:
                self._is_inconclusive = True
            if self._slots.numbers_to_build(census) or census.is_lost:
                self._missing.setdefault(census.blob_id, WantedBlob(census.blob_id))

    # --- Blobs referenced by the index

    def _request_comparison(self) -> None:
        self._needs_comparison = True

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
            yield CHECK_COST_BYTES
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
        if self.queue.is_shared and coding_of(blob_id) is not None:
            self._unopened.append(blob_id)
        else:
            self._inspect(WantedBlob(blob_id), self._stored_numbers(blob_id))

    def _inspect_unopened(self) -> Iterator[int]:
        """Opens fragments concurrently, because the seeks of intact disks would delay a rebuild."""
        found = yield from self.queue.map(self._stored_numbers, self._unopened)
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
        missing_count = len(self._missing)
        is_finished = yield from self._transfers.try_all()
        if is_finished and MISSING_MAX <= missing_count == len(self._missing):
            self._missing.clear()
            self._has_dropped = True
            self._compared_s = min(
                self._compared_s, self._ports.clock.monotonic_s() - COMPARISON_INTERVAL_S + RETRY_S
            )

    def _needs_new_pass(self) -> bool:
        """Returns whether the placement or a device has changed, or more blobs can be listed."""
        if self._has_device_returned():
            return True
        may_list = (
            self._was_current and self._unlisted is None and self._log.awaits_earlier_writes()
        )
        if may_list and self._ports.clock.monotonic_s() >= self._log.earlier_writes_due_s:
            return True
        has_caught_up = not self._was_current and self._ports.is_current()
        return has_caught_up or self._comparison.map is not self._ports.members.map
