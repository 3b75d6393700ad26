"""Repairs the blobs in the list of missing blobs, starting with the least redundant blobs.

::

    small replicas: fetched in batches from other holders ───> verified, synced
    the rest ── query of the likely nodes, or of all ────────> fetched or rebuilt, synced
                  └── too few fragments for a while ─────────> reported as lost

A damaged file stays in use, also as a source of its own repair, until its replacement is durable.
"""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from rucket.cluster.blobs import blob_holds
from rucket.cluster.blobs.blob_fetching import CHUNK_SIZE_BYTES, BlobFetcher, is_small_replica
from rucket.cluster.blobs.census import (
    BLOBS_PER_CENSUS,
    Census,
    full_spare_count,
)
from rucket.cluster.blobs.repair_census import RepairCensus
from rucket.cluster.blobs.slot_building import SlotBuilder, TransferOutcome
from rucket.cluster.placement import group_of
from rucket.model.identifiers.slot_ids import slot_ids
from rucket.model.messages.replica_messages import IDS_PER_REQUEST_MAX
from rucket.state.rows import referenced_among
from rucket.store.blobs.blob_ids import BlobKind, coding_of

if TYPE_CHECKING:
    from collections.abc import Callable, Generator, Iterator, Sequence

    from rucket.cluster.blobs.lost_blobs import LostBlobs
    from rucket.cluster.blobs.missing_blobs import MissingBlobs, WantedBlob
    from rucket.cluster.blobs.repair_ports import RepairPorts
    from rucket.cluster.blobs.repair_queue import RepairQueue
    from rucket.model.jobs.holds import Hold
    from rucket.model.names import BlobId
    from rucket.ports.replicas import BlobPeer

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

RETRY_S: Final = 10 * 60.0
"""The longest wait for a disk, and the interval between reports of an unrecoverable blob."""

CHECK_COST_BYTES: Final = 4096


@dataclass(frozen=True, slots=True)
class PassCallbacks:
    """The services that a pass of repair provides to its transfers.

    Attributes:
        unreachable: Returns the nodes that were unreachable at the last call of `follow_peers`.
        needs_new_pass: Returns whether the list of missing blobs is outdated.
        hold: Records a reason why blobs stay missing.
        report: Publishes the progress of repair.
        advance_estimate: Continues to estimate the size of the blobs that are not listed yet.
    """

    unreachable: Callable[[], set[str]]
    follow_peers: Callable[[], None]
    needs_new_pass: Callable[[], bool]
    hold: Callable[[Hold], None]
    report: Callable[[], None]
    report_if_due: Callable[[], None]
    advance_estimate: Callable[[], Iterator[int]]


class RepairTransfers:
    """Orders and runs transfers, and removes repaired and lost blobs from the list.

    Blocks, and is not thread-safe.

    Attributes:
        repaired_bytes: The total size of the replicas and fragments that were stored.
    """

    def __init__(
        self,
        ports: RepairPorts,
        missing: MissingBlobs,
        lost: LostBlobs,
        queue: RepairQueue,
        fetcher: BlobFetcher,
        slots: SlotBuilder,
        callbacks: PassCallbacks,
    ) -> None:
        self.repaired_bytes = 0
        self._ports = ports
        self._missing = missing
        self._lost = lost
        self._queue = queue
        self._fetcher = fetcher
        self._slots = slots
        self._pass = callbacks
        self._census = RepairCensus(ports, missing, queue)
        self._untried: dict[BlobId, None] = {}
        self._at_risk: set[BlobId] = set()

    @property
    def is_urgent(self) -> bool:
        """Whether a blob without a spare replica or fragment is waiting for repair."""
        return bool(self._at_risk)

    def try_all(self) -> Generator[int, None, bool]:
        """Tries to repair each missing blob once. Returns False if the list became outdated."""
        try:
            yield from self._select_untried()
            while self._untried:
                yield from self._fetch_untried()
                if self._pass.needs_new_pass():
                    return False
            return True
        finally:
            self._at_risk.clear()

    def _select_untried(self) -> Iterator[int]:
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
            self._pass.hold(blob_holds.NO_FREE_DISK)
        if is_converting:
            self._postpone_files()

    def _postpone_files(self) -> None:
        """Leaves blobs in separate files to re-encoding, and drops those that it replaced."""
        files = [each for each in self._untried if each[0] == BlobKind.FILE]
        referenced = set(referenced_among(self._ports.index, files))
        for blob_id in files:
            del self._untried[blob_id]
            if blob_id not in referenced:
                del self._missing[blob_id]
        if referenced:
            self._pass.hold(blob_holds.AWAITS_ENCODING)

    def _survey(self) -> Iterator[int]:
        """Finds out the redundancy and the size of the blobs that are new in the list."""
        runs = self._missing.unsurveyed()
        for start in range(0, len(runs), BLOBS_PER_CENSUS):
            page = runs[start : start + BLOBS_PER_CENSUS]
            censuses = yield from self._take_census([run[0].blob_id for run in page])
            for run, census in zip(page, censuses, strict=True):
                for wanted in run:
                    wanted.survey = census
            yield len(page) * CHECK_COST_BYTES

    def _rank_untried(self) -> list[list[BlobId]]:
        """Groups the untried blobs by redundancy, and records which of them have no spare."""
        levels = self._missing.by_spare_count(
            self._untried, self._ports.members, self._pass.unreachable()
        )
        self._at_risk = set(levels.get(0, ()))
        # A single census orders a short list more accurately.
        is_short = len(self._untried) <= BLOBS_PER_CENSUS
        return [list(self._untried)] if is_short else list(levels.values())

    def _is_outdated(self, unreachable: set[str]) -> bool:
        """Returns whether a new pass is needed, or a further node has become unreachable."""
        self._pass.follow_peers()
        return self._pass.needs_new_pass() or not self._pass.unreachable() <= unreachable

    def _fetch_untried(self) -> Iterator[int]:
        """Repairs blobs in order of redundancy, until that order is outdated."""
        unreachable = self._pass.unreachable()
        for level in self._rank_untried():
            for start in range(0, len(level), IDS_PER_REQUEST_MAX):
                page = level[start : start + IDS_PER_REQUEST_MAX]
                yield from self._fetch_batches(page)
                rest = [blob_id for blob_id in page if blob_id in self._missing]
                for first in range(0, len(rest) or 1, BLOBS_PER_CENSUS):
                    yield from self._pass.advance_estimate()
                    yield from self._fetch_after_census(rest[first : first + BLOBS_PER_CENSUS])
                    if self._is_outdated(unreachable):
                        return

    def _fetch_batches(self, blob_ids: Sequence[BlobId]) -> Iterator[int]:
        """Fetches small replicas in batches, without first asking which nodes have them.

        Does nothing while rebalancing is paused or several nodes are down, because the blobs must
        then be selected and ordered by their remaining redundancy.
        """
        members = self._ports.members
        if not members.is_rebalancing_enabled or len(self._pass.unreachable()) > 1:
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
            self._pass.report_if_due()
            yield cost_bytes

    def _fetch_after_census(self, blob_ids: Sequence[BlobId]) -> Iterator[int]:
        censuses = yield from self._take_census(blob_ids)
        self._pass.follow_peers()
        unreachable, fetchable = self._pass.unreachable(), []
        referenced = set(referenced_among(self._ports.index, blob_ids))
        for census in censuses:
            if self._should_fetch(census, is_referenced=census.blob_id in referenced):
                fetchable.append(census)
            else:
                self._record_tried(census.blob_id)
        fetchable = self._within_budget(fetchable)
        self._pass.report()
        for spare_count in sorted({each.spare_count for each in fetchable}):
            level = [each for each in fetchable if each.spare_count == spare_count]
            if small := list(filter(is_small_replica, level)):
                yield from self._fetch_small(small)
            yield from self._transfer([each for each in level if each.blob_id in self._missing])
            if self._is_outdated(unreachable):
                return

    def _within_budget(self, censuses: Sequence[Census]) -> list[Census]:
        """Returns the blobs that fit into the space budget, and holds the remaining blobs.

        A blob that the loss of one more node would destroy may use the space of clients. So may
        the replacement of a damaged file, which frees that file.
        """
        available_bytes = self._ports.available_bytes() if censuses else 0
        allowed = []
        for census in sorted(censuses, key=lambda each: (each.survives_node, each.spare_count)):
            is_exempt = not census.survives_node or self._missing.is_damaged(census.blob_id)
            if is_exempt or census.size_bytes <= available_bytes:
                available_bytes -= census.size_bytes
                allowed.append(census)
            else:
                self._pass.hold(blob_holds.LOW_SPACE)
                self._record_tried(census.blob_id)
        return allowed

    def _take_census(self, blob_ids: Sequence[BlobId]) -> Generator[int, None, list[Census]]:
        """Takes a census, and records the size and the urgency of each blob."""
        censuses = yield from self._census.take(blob_ids)
        for census in censuses:
            wanted = self._missing[census.blob_id]
            wanted.survey, wanted.size_bytes = census, census.size_bytes or wanted.size_bytes
            if census.spare_count == 0:
                self._at_risk.add(census.blob_id)
            else:
                self._at_risk.discard(census.blob_id)
        return censuses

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
            self._missing.damaged.difference_update(slot_ids(blob_id))
            return False
        wanted = self._missing[blob_id]
        wanted.missing_since_s = None
        is_postponed = wanted.has_failed and self._ports.clock.monotonic_s() < wanted.due_s
        if is_postponed and self._missing.is_damaged(blob_id):
            self._pass.hold(blob_holds.REPLACEMENT_FAILED)
            return False
        is_degraded = census.spare_count < full_spare_count(
            blob_id, members.map.policy.replica_count
        )
        if members.local_name in census.unreachable:
            self._pass.hold(blob_holds.DEVICE_UNREADABLE)
            return False
        if not (members.is_rebalancing_enabled or is_degraded or self._missing.is_damaged(blob_id)):
            self._pass.hold(blob_holds.PAUSED)
            return False
        return True

    def _is_stored_locally(self, census: Census) -> bool:
        if coding_of(census.blob_id) is None:
            is_stored = self._ports.members.local_name in census.fragment_numbers
            return is_stored and census.blob_id not in self._missing.damaged
        return not self._slots.numbers_to_build(census)

    def _record_unreadable(self, census: Census) -> None:
        wanted, now_s = self._missing[census.blob_id], self._ports.clock.monotonic_s()
        self._report_unrecoverable(wanted)
        if not (census.is_lost and self._ports.is_current()):
            hold = blob_holds.NOT_CURRENT if census.is_lost else blob_holds.SOURCES_UNAVAILABLE
            self._pass.hold(hold)
            wanted.missing_since_s = None
        elif wanted.missing_since_s is None:
            wanted.missing_since_s = now_s
            self._use_quarantine(wanted)
        elif now_s - wanted.missing_since_s >= LOST_AFTER_S:
            self._lost.add(census)
            del self._missing[census.blob_id]

    def _use_quarantine(self, wanted: WantedBlob) -> None:
        """Makes the intact blocks of quarantined files available, because other data is lacking."""
        self._missing.damaged.update(self._ports.reinstate(wanted.blob_id))

    def _record_failure(self, wanted: WantedBlob) -> None:
        if wanted.has_failed:  # The first attempt may not have asked all nodes.
            self._use_quarantine(wanted)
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
        outcomes: deque[tuple[Census, TransferOutcome]] = deque()

        def transfer(census: Census) -> Iterator[int]:
            if coding_of(census.blob_id) is not None:
                outcomes.append((census, (yield from self._slots.build(census))))
            elif (yield from self._fetcher.fetch_replica(census)):
                outcomes.append((census, TransferOutcome([census.blob_id])))
            else:
                outcomes.append((census, TransferOutcome(has_failed=True)))

        unreachable = self._pass.unreachable()
        for cost_bytes in self._queue.run(map(transfer, censuses)):
            yield cost_bytes
            while outcomes:
                self._record_outcome(*outcomes.popleft())
            if self._is_outdated(unreachable):
                self._queue.cancel_waiting()
            if self._pass.unreachable() != unreachable:
                unreachable = self._pass.unreachable()
                self._rank_untried()
            self._pass.report_if_due()

    def _record_outcome(self, census: Census, outcome: TransferOutcome) -> None:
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
            self._pass.hold(blob_holds.NO_FREE_DISK)
        else:
            del self._missing[census.blob_id]

    def _record_stored(self, blob_id: BlobId, size_bytes: int) -> None:
        self._record_file(blob_id, size_bytes)
        del self._missing[blob_id]
        self._record_tried(blob_id)

    def _record_file(self, file_id: BlobId, size_bytes: int) -> None:
        self._ports.observer.fetched(size_bytes)
        self.repaired_bytes += size_bytes
        if file_id in self._missing.damaged:
            self._missing.damaged.remove(file_id)
            self._ports.on_replaced(file_id)

    def _record_tried(self, blob_id: BlobId) -> None:
        self._untried.pop(blob_id, None)
        self._at_risk.discard(blob_id)
