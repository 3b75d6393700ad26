"""Excess copies: replicas that placement doesn't name, removed once their keepers have theirs.

They arise when nodes are added or removed, and where a node has stood in for an absent one. Blobs
that no row names are orphans, and `rucket.jobs.garbage` removes them.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from rucket.cluster.erasure import HEADER_SIZE_BYTES, Profile, coder_for
from rucket.cluster.members import holders_of
from rucket.model.errors import CorruptionError, DeviceError
from rucket.store.blobs.blob_ids import coding_of

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence

    from rucket.cluster.members import Members
    from rucket.model.names import BlobId
    from rucket.observe.repair_metrics import RepairMetrics
    from rucket.ports.clock import Clock
    from rucket.ports.copies import CopyStore, Member

SETTLED_S: Final = 30.0
"""All nodes have heard by then of one that has come or gone: two that went by different lists could
each count on what the other removes.
"""

INTERVAL_S: Final = 60 * 60.0
"""After a look that has left something to the next one, and after one that hasn't."""

RETRY_S: Final = 30.0
_IDS_PER_LIST: Final = 1000
_LOOK_COST_BYTES: Final = 4096


@dataclass(frozen=True, slots=True)
class ExcessCopyPorts:
    """The ports of the removal.

    Attributes:
        own: the blobs of this node alone.
        is_named: whether a row names a blob.
        is_current: whether this node knows what the cluster does, of nodes above all.
    """

    own: CopyStore
    members: Members
    is_named: Callable[[BlobId], bool]
    observer: RepairMetrics
    clock: Clock
    is_current: Callable[[], bool] = lambda: True


class ExcessCopyRemover:
    """Removes it, in steps: a `Compaction` of `rucket.jobs.compaction`. Blocks; one thread at a
    time.

    Attributes:
        has_nothing_left: whether this node is to keep nothing any more, and the last look since has
            found no blob that a row names. So a node that leaves its cluster has done its part.
    """

    def __init__(self, ports: ExcessCopyPorts) -> None:
        self._ports = ports
        self._map = ports.members.map
        self._changed_s = ports.clock.monotonic_s()
        self._next_s = self._changed_s + SETTLED_S
        self._running: Iterator[int] | None = None
        self.has_nothing_left = False

    def step(self) -> int:
        """Does a bounded piece of work; returns what it comes to in bytes, 0 at the end of a
        look.
        """
        now_s = self._ports.clock.monotonic_s()
        if self._map != self._ports.members.map or not self._ports.is_current():
            self._map = self._ports.members.map
            self._running, self._next_s = None, now_s + SETTLED_S
            self.has_nothing_left = False
        if self._running is None:
            if now_s < self._next_s or not self._ports.members.is_moving:
                return 0
            self._running = self._look()
        try:
            return next(self._running)
        except StopIteration:
            self._running = None
            return 0
        except BaseException:
            self._running, self._next_s = None, now_s + RETRY_S
            raise

    def _look(self) -> Iterator[int]:
        left_count = kept_count = 0
        after: BlobId | None = None
        while listed := self._ports.own.list_ids(after, _IDS_PER_LIST):
            after = listed[-1][0]
            surplus = [each for each, _ in listed if not self._ports.members.is_kept_here(each)]
            kept_count += len(listed) - len(surplus)
            named = [blob_id for blob_id in surplus if self._ports.is_named(blob_id)]
            done = self._held_by_all(named) if named else []
            for blob_id in done:
                self._ports.own.delete(blob_id)
            left_count += len(named) - len(done)
            yield _LOOK_COST_BYTES * (1 + len(named))
        self._ports.observer.is_surplus(left_count)
        is_member = self._ports.members.own in {node.name for node in self._map.nodes}
        self.has_nothing_left = not (is_member or left_count or kept_count)
        interval_s = RETRY_S if left_count else INTERVAL_S
        self._next_s = self._ports.clock.monotonic_s() + interval_s

    def _held_by_all(self, blob_ids: Sequence[BlobId]) -> list[BlobId]:
        """The blobs that all nodes have which should."""
        members = self._ports.members
        wanted = {blob_id: self._holders(blob_id) for blob_id in blob_ids}
        missing = {blob_id: len(names) for blob_id, names in wanted.items()}
        for member in members.others:
            asked = [blob_id for blob_id in blob_ids if member.name in wanted[blob_id]]
            if not asked:
                continue
            try:
                sizes = member.sizes(asked)
                for blob_id, size_bytes in zip(asked, sizes, strict=True):
                    if size_bytes is not None and self._is_right(member, blob_id):
                        missing[blob_id] -= 1
            except (CorruptionError, DeviceError, FileNotFoundError):
                continue
        return [blob_id for blob_id in blob_ids if wanted[blob_id] and not missing[blob_id]]

    def _holders(self, blob_id: BlobId) -> Sequence[str]:
        """No node, of a blob in more fragments than there are nodes: all that there are may be
        needed until it is written anew (`rucket.jobs.refitting`).
        """
        holders = holders_of(self._map, blob_id)
        return () if "" in holders else holders

    def _is_right(self, member: Member, blob_id: BlobId) -> bool:
        """Whether what a node has is the fragment that it should have."""
        coding = coding_of(blob_id)
        if coding is None:
            return True
        header = member.read(blob_id, 0, HEADER_SIZE_BYTES)
        number = coder_for(Profile(*coding)).look_at(header).number
        return holders_of(self._map, blob_id)[number] == member.name
