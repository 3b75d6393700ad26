"""Estimates how many bytes a node still has to repair, and how fast it repairs them.

The list of missing blobs holds only a small part of a large disk. The rest is estimated from an
evenly spaced sample of the node's references. Each sampled blob stands for its neighbors until the
comparison reaches it, so the estimate falls to zero without a second scan.
"""

from __future__ import annotations

import itertools
from collections import defaultdict, deque
from typing import TYPE_CHECKING, Final

from rucket.cluster.blobs.census import stored_fragment_number, take_census
from rucket.cluster.blobs.group_references import GroupScan, group_holders
from rucket.cluster.members import holders_of
from rucket.cluster.slots import file_in

if TYPE_CHECKING:
    from collections.abc import Container, Iterator

    from rucket.cluster.members import Members
    from rucket.model.names import BlobId
    from rucket.ports.index import IndexReader
    from rucket.ports.replicas import ReplicaStore

SAMPLE_SIZE_MAX: Final = 2048
"""The limit applies to each kind of blob, so that many small blobs do not displace large ones."""

RATE_WINDOW_S: Final = 300.0

_RATE_SAMPLE_S: Final = 1.0
_CHECKS_PER_STEP: Final = 64
_STEPS_PER_TURN: Final = 64
_STEP_COST_BYTES: Final = 64 * 1024


class _Sample:
    """Keeps one of every `stride` blobs, and doubles the stride whenever it is full."""

    def __init__(self) -> None:
        self.blob_ids: list[BlobId] = []
        self.stride = 1
        self._seen_count = 0

    def add(self, blob_id: BlobId) -> None:
        if self._seen_count % self.stride == 0:
            self.blob_ids.append(blob_id)
            if len(self.blob_ids) > SAMPLE_SIZE_MAX:
                del self.blob_ids[1::2]
                self.stride *= 2
        self._seen_count += 1


class UnlistedBytes:
    """Estimates the size of the missing blobs that are not in `listed`. Not thread-safe."""

    def __init__(
        self, local: ReplicaStore, members: Members, index: IndexReader, listed: Container[BlobId]
    ) -> None:
        self._local = local
        self._members = members
        self._listed = listed
        self._scan = GroupScan(index, self._is_holder)
        self._samples: defaultdict[int, _Sample] = defaultdict(_Sample)
        self._represented_bytes: dict[BlobId, int] = {}

    @property
    def size_bytes(self) -> int | None:
        """The estimate, or None until the whole sample has been checked."""
        return sum(self._represented_bytes.values()) if self._is_complete() else None

    def exclude(self, blob_id: BlobId) -> None:
        """Records that repair has inspected a blob, and has listed it if it is missing."""
        self._represented_bytes.pop(blob_id, None)

    def advance(self) -> Iterator[int]:
        """Does a bounded amount of blocking work, and yields its cost."""
        for _ in range(_STEPS_PER_TURN):
            if self._is_complete():
                return
            if self._scan.is_complete:
                self._check_sample()
            else:
                for blob_id in self._scan.next_page():
                    self._samples[blob_id[0]].add(blob_id)
            yield _STEP_COST_BYTES

    def _is_complete(self) -> bool:
        return self._scan.is_complete and not self._samples

    def _is_holder(self, group: int, fragment_count: int) -> bool:
        return self._members.local_name in group_holders(self._members.map, group, fragment_count)

    def _missing_count(self, blob_id: BlobId) -> int:
        file_ids = [file_in(slot, blob_id) for slot in self._members.assigned_slots(blob_id)]
        return sum(stored_fragment_number(self._local, each) is None for each in file_ids)

    def _check_sample(self) -> None:
        kind, sample = next(iter(self._samples.items()))
        missing_counts = {
            each: self._missing_count(each)
            for each in itertools.islice(sample.blob_ids, _CHECKS_PER_STEP)
            if each not in self._listed
        }
        holders = {
            each: holders_of(self._members.map, each)
            for each, count in missing_counts.items()
            if count
        }
        censuses = take_census(
            self._local, self._members, list(holders), lambda name, each: name in holders[each]
        )
        moved = [each.blob_id for each in censuses if not each.size_bytes]
        for census in censuses + take_census(self._local, self._members, moved):
            size_bytes = census.size_bytes * missing_counts[census.blob_id]
            self._represented_bytes[census.blob_id] = size_bytes * sample.stride
        del sample.blob_ids[:_CHECKS_PER_STEP]
        if not sample.blob_ids:
            del self._samples[kind]


class RecentRate:
    """Measures the growth of a total over the last `RATE_WINDOW_S`, including all pauses."""

    def __init__(self) -> None:
        self._totals: deque[tuple[float, int]] = deque()

    def reset(self) -> None:
        """Forgets all measurements."""
        self._totals.clear()

    def update(self, now_s: float, total: int) -> int | None:
        """Records the total. Returns its growth per second, or None if none has been measured."""
        totals = self._totals
        if not totals or now_s - totals[-1][0] >= _RATE_SAMPLE_S:
            totals.append((now_s, total))
        # The time before the first progress says nothing about the rate.
        while len(totals) > 1 and (
            now_s - totals[0][0] > RATE_WINDOW_S or totals[0][1] == totals[1][1]
        ):
            totals.popleft()
        first_s, first_total = totals[0]
        if now_s - first_s < _RATE_SAMPLE_S or total <= first_total:
            return None
        return max(1, round((total - first_total) / (now_s - first_s)))
