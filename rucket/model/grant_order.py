"""The records that order a region's grants after its earlier object changes. Performs no I/O."""

from __future__ import annotations

from typing import Final

import msgspec

from rucket.model.records import Hlc, Record

EARLIER_ACCESS: Final = "earlier-access"
"""The key in `BucketInfo.configurations` of the replaced settings that requests must still pass.

The document is derived from the held grants of one region, and is never replicated.
"""


class DeliveryProgress(Record, frozen=True):
    """How many of a region's object changes have arrived in another region.

    Attributes:
        hlc: All changes up to this timestamp have arrived, except as stated in `unfinished`.
        unfinished: For each bucket, the timestamp of the oldest change that has not arrived.
        prerequisites: Maps the timestamp of each of the sender's recent permission changes to the
            timestamp of the last earlier object change in its scope.
    """

    hlc: Hlc
    unfinished: dict[str, Hlc] = msgspec.field(default_factory=dict)
    prerequisites: dict[Hlc, Hlc] = msgspec.field(default_factory=dict)

    def complete_hlc(self, bucket: str = "") -> int:
        """Returns the timestamp up to which a bucket, or by default every bucket, is complete."""
        if bucket:
            return min(self.hlc, self.unfinished.get(bucket, self.hlc + 1) - 1)
        return min([self.hlc, *(hlc - 1 for hlc in self.unfinished.values())])


class GrantOrder(Record, frozen=True):
    """Marks a batch that overtakes object data, and says which of its grants may take effect.

    Attributes:
        confirmed_number: The last record of the sender's log that the receiver has confirmed. A
            receiver that lacks this record has lost data, and must not rely on `progress`.
        cleared: The timestamps of the batch's changes to versions that overtake nothing in their
            bucket.
    """

    confirmed_number: int
    progress: DeliveryProgress
    cleared: tuple[Hlc, ...] = ()


class EarlierAccess(Record, frozen=True):
    """The document `EARLIER_ACCESS`.

    Attributes:
        states: For each earlier state, the documents that differ from the current documents. None
            stands for a document that did not exist.
    """

    states: tuple[dict[str, bytes | None], ...]
