"""Missing replicas and fragments of nodes that are away, counted.

A node that is away can't say what it lacks, and others have made nothing of it yet. What it should
have follows from what rows name, and from the placement.
"""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Final

from rucket.cluster.members import holders_of
from rucket.model.names import BlobId

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from rucket.cluster.members import Members
    from rucket.observe.repair_metrics import RepairMetrics
    from rucket.ports.clock import Clock

RECOUNT_S: Final = 30.0
"""After a count, at least; after a long one ten times as long as it took."""

_REST_PER_WORK: Final = 10
_BLOBS_PER_STEP: Final = 1000
_BLOB_COST_BYTES: Final = 256


class AbsentCopies:
    """Counts them, in steps: a `Compaction` of `rucket.jobs.compaction`. Blocks; one thread at a
    time.

    Args:
        named_blobs: the ids that rows name among those that begin with some bytes, in order.
        is_rewritten: whether a blob in fragments is written anew for the nodes that are left, and
            counted by who does that.
    """

    def __init__(
        self,
        members: Members,
        named_blobs: Callable[[bytes], Iterator[bytes]],
        is_rewritten: Callable[[bytes], bool],
        observer: RepairMetrics,
        clock: Clock,
    ) -> None:
        self._members = members
        self._named_blobs = named_blobs
        self._is_rewritten = is_rewritten
        self._observer = observer
        self._clock = clock
        self._seen: object = None
        self._next_s = float("-inf")
        self._running: Iterator[int] | None = None

    def step(self) -> int:
        """Does a bounded piece of work; returns what it comes to in bytes, 0 at the end of a
        count.
        """
        members = self._members
        away = members.out.union(member.name for member in members.others if member.is_away)
        seen = away, members.map, members.full_map
        if seen != self._seen:
            self._seen, self._running, self._next_s = seen, None, float("-inf")
            if not away:
                self._observer.are_absent({}, 0)
        if self._running is None:
            if not away or self._clock.monotonic_s() < self._next_s:
                return 0
            self._running = self._count(away)
        try:
            return next(self._running)
        except StopIteration:
            self._running = None
            return 0
        except BaseException:
            self._seen = self._running = None
            raise

    def _count(self, away: frozenset[str]) -> Iterator[int]:
        started_s = self._clock.monotonic_s()
        lacking: Counter[str] = Counter(dict.fromkeys(away, 0))
        charged = 0
        every = (each for first in range(256) for each in self._named_blobs(bytes([first])))
        for number, blob_id in enumerate(every, 1):
            charged += self._look(BlobId(blob_id), away, lacking)
            if number % _BLOBS_PER_STEP == 0:
                yield _BLOBS_PER_STEP * _BLOB_COST_BYTES
        self._observer.are_absent(lacking, charged)
        now_s = self._clock.monotonic_s()
        self._next_s = now_s + max(RECOUNT_S, _REST_PER_WORK * (now_s - started_s))

    def _look(self, blob_id: BlobId, away: frozenset[str], lacking: Counter[str]) -> bool:
        """Counts a blob for each node that is away and should have something of it; returns whether
        this node answers for it, as the first that is there.
        """
        members = self._members
        holders = holders_of(members.map, blob_id)
        absent = [name for name in holders if name in away]
        if "" in holders and not self._is_rewritten(blob_id):
            full_holders = holders_of(members.full_map, blob_id)
            absent += [name for name in full_holders if name in away and name not in holders]
        lacking.update(absent)
        there = next((name for name in holders if name and name not in away), "")
        return bool(absent) and there == members.own
