"""The records that order a region's grants after its earlier object changes. Performs no I/O."""

from __future__ import annotations

from typing import Final

import msgspec

from rucket.model.records import Hlc, Record, StreamPosition

EARLIER_ACCESS: Final = "earlier-access"
"""The key in `BucketInfo.configurations` of the replaced settings that requests must still pass.

The document is derived from the pending grants of one region, and is never replicated.
"""


class RemovalProgress(Record, frozen=True):
    """How many of a region's removals (`rucket.state.regions.removals`) have arrived.

    Attributes:
        hlc: All removals up to this timestamp have arrived, except as stated in `unfinished`.
        unfinished: For each bucket, a timestamp before which all removals have arrived.
    """

    hlc: Hlc
    unfinished: dict[str, Hlc] = msgspec.field(default_factory=dict)


class DeliveryProgress(Record, frozen=True):
    """How many of a region's object changes have arrived in another region.

    Attributes:
        hlc: All changes up to this timestamp have arrived, except as stated in `unfinished`.
        unfinished: For each bucket, the timestamp of the oldest change that has not arrived.
        prerequisites: Maps the timestamp of each of the sender's recent permission changes to the
            timestamp of the last earlier object change in its scope.
        announced: The sender's log position when its lane last sent changes. If its log no longer
            has this position, the sender has lost changes.
        is_final: Whether the changes that have not arrived are lost.
        resumed_hlc: If `is_final` is set and the region has returned, a time after its return.
            Later grants do not depend on the lost changes. This is 0 for a removed region.
        removals: The progress of the removals that were sent ahead of the other changes. It
            requires cluster version 9.
    """

    hlc: Hlc
    unfinished: dict[str, Hlc] = msgspec.field(default_factory=dict)
    prerequisites: dict[Hlc, Hlc] = msgspec.field(default_factory=dict)
    announced: StreamPosition | None = None
    is_final: bool = False
    resumed_hlc: Hlc = 0
    removals: RemovalProgress | None = None

    def has_lost_changes_before(self, hlc: int) -> bool:
        """Returns whether a grant with this timestamp may depend on changes that were lost."""
        return self.is_final and not 0 < self.resumed_hlc < hlc

    def complete_hlc(self, bucket: str = "") -> int:
        """Returns the timestamp up to which a bucket, or by default every bucket, is complete."""
        return _reached_hlc(self, bucket)

    def removals_hlc(self, bucket: str = "") -> int:
        """Like `complete_hlc`, but counts only removals. The result is therefore never lower."""
        removals = self.removals
        if removals is None:
            return self.complete_hlc(bucket)
        if bucket:
            return max(self.complete_hlc(bucket), _reached_hlc(removals, bucket))
        names = {*self.unfinished, *removals.unfinished} - {""}
        return min([max(self.hlc, removals.hlc), *map(self.removals_hlc, names)])


def _reached_hlc(progress: DeliveryProgress | RemovalProgress, bucket: str) -> int:
    if bucket:
        return min(progress.hlc, progress.unfinished.get(bucket, progress.hlc + 1) - 1)
    return min([progress.hlc, *(hlc - 1 for hlc in progress.unfinished.values())])


class GrantOrder(Record, frozen=True):
    """Marks a batch that overtakes object data, and says which of its grants may take effect.

    Attributes:
        confirmed_number: The last record of the sender's log that the receiver has confirmed. A
            receiver that lacks this record has lost data, and must not rely on `progress`.
        cleared: The timestamps of the batch's changes to versions that overtake nothing in their
            bucket.
        read_hlc: The sender's applied timestamp, before it read the batch. This is 0 if the batch
            does not come from the lane, which alone checks `DeliveryProgress.announced`.
        lost: The receiver's `DeliveryProgress.announced`, if the sender's log lacks that position.
        resumed_hlc: The time at which the sender's lane started, which is after any such loss.
    """

    confirmed_number: int
    progress: DeliveryProgress
    cleared: tuple[Hlc, ...] = ()
    read_hlc: Hlc = 0
    lost: StreamPosition | None = None
    resumed_hlc: Hlc = 0


class PendingChanges(Record, frozen=True):
    """The timestamps of the sender's pending grants, which become pending in the receiver too.

    Attributes:
        read_hlc: The sender's applied timestamp when it read the batch.
        waiting: The grants that wait for the region which made them.
        lost: The grants whose earlier changes were lost.
        indirect: The grants that wait because they are pending in a third region.
        from_hlc, next_hlc: In a batch from the lane, the lists are complete from `from_hlc` until
            before `next_hlc`, which is 0 on the last page.
    """

    read_hlc: Hlc
    waiting: tuple[Hlc, ...] = ()
    lost: tuple[Hlc, ...] = ()
    indirect: tuple[Hlc, ...] = ()
    from_hlc: Hlc = 0
    next_hlc: Hlc = 0

    def covers(self, hlc: int) -> bool:
        """Returns whether a batch from the lane would list a pending grant with this timestamp."""
        return self.from_hlc <= hlc and not 0 < self.next_hlc <= hlc


class PendingSummary(Record, frozen=True):
    """The number of a region's pending grants, and the timestamp of the oldest, which may be 0."""

    count: int
    oldest_hlc: Hlc


class EarlierAccess(Record, frozen=True):
    """The document `EARLIER_ACCESS`.

    Attributes:
        states: For each earlier state, the documents that differ from the current documents. None
            stands for a document that did not exist.
        end_hlcs: The timestamp at which each state ended, or nothing if that is unknown.
    """

    states: tuple[dict[str, bytes | None], ...]
    end_hlcs: tuple[Hlc, ...] = ()
