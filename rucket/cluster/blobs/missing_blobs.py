"""The list of blobs that a node must repair, with their sizes and their urgency. No I/O."""

from __future__ import annotations

import itertools
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from rucket.cluster.blobs.census import required_count
from rucket.cluster.members import holders_of
from rucket.model.identifiers.slot_ids import slot_ids
from rucket.store.blobs.blob_ids import BlobKind
from rucket.store.blobs.mirrors.mirror_format import PREFIX_SIZE_BYTES

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rucket.cluster.blobs.census import Census
    from rucket.cluster.members import Members
    from rucket.model.names import BlobId

_PACKED_BLOBS_PER_SAMPLE: Final = 50


@dataclass(slots=True)
class WantedBlob:
    """A blob that this node should hold.

    Attributes:
        sequence_number: The command that referenced the blob, or 0 if a comparison found the blob.
        due_s: The time by which the blob should have arrived without repair.
        size_bytes: The size of the blob or of its referenced part, or 0 if not yet known.
        missing_since_s: When the blob became unrecoverable, or None.
        has_failed: Whether a transfer has failed. If so, all nodes are considered as sources.
        survey: The latest census of this blob or of a neighbor in its segment. It may be old, so it
            determines only the order of repairs and the estimate of the remaining bytes.
        reported_s: When the blob was last reported as possibly unrecoverable.
        file_count: The number of this node's slots that need a file.
        blocked_until_s: When to look again for a disk that can store a missing fragment.
        pause_s: The length of the latest wait for such a disk.
    """

    blob_id: BlobId
    sequence_number: int = 0
    due_s: float = 0.0
    size_bytes: int = 0
    missing_since_s: float | None = None
    has_failed: bool = False
    survey: Census | None = None
    reported_s: float = float("-inf")
    file_count: int = 1
    blocked_until_s: float = float("-inf")
    pause_s: float = 0.0

    def unblock(self) -> None:
        """Ends the wait for a disk."""
        self.blocked_until_s, self.pause_s = float("-inf"), 0.0


class MissingBlobs(dict["BlobId", WantedBlob]):
    """The blobs that are known to be missing, in the order in which they were found.

    Attributes:
        damaged: The local files that exist but must be replaced.
    """

    def __init__(self) -> None:
        super().__init__()
        self.damaged: set[BlobId] = set()

    def is_damaged(self, blob_id: BlobId) -> bool:
        """Returns whether any local file of a blob must be replaced."""
        return bool(self.damaged) and not self.damaged.isdisjoint(slot_ids(blob_id))

    def unsurveyed(self) -> list[list[WantedBlob]]:
        """Returns the blobs that have had no census, in runs for which one census is enough.

        The blobs of a segment are on the same nodes, and a census of each would take about as long
        as fetching them.
        """
        runs: list[list[WantedBlob]] = []
        by_segment: dict[bytes, list[WantedBlob]] = {}
        for blob_id, wanted in self.items():
            if wanted.survey is None:
                key = _segment_of(blob_id)
                if key not in by_segment or len(by_segment[key]) >= _PACKED_BLOBS_PER_SAMPLE:
                    by_segment[key] = []
                    runs.append(by_segment[key])
                by_segment[key].append(wanted)
        return runs

    def by_spare_count(
        self, blob_ids: Iterable[BlobId], members: Members, down: set[str]
    ) -> dict[int, list[BlobId]]:
        """Groups blobs by their probable number of spare replicas or fragments, lowest first.

        Args:
            down: The nodes that are unreachable now.
        """
        levels: dict[int, list[BlobId]] = {}
        runs = itertools.groupby(blob_ids, lambda each: self[each].survey or _segment_of(each))
        for _, run in runs:
            first, *others = run
            if (survey := self[first].survey) is not None:
                count = survey.count(without=down)
            else:
                absent = {"", members.local_name, *down}
                count = sum(each not in absent for each in holders_of(members.map, first))
            levels.setdefault(count - required_count(first), []).extend((first, *others))
        return dict(sorted(levels.items()))

    def largest_gaps(self) -> tuple[int, int]:
        """Returns the most files that one replicated blob lacks, and the same for a coded blob."""
        counts = [wanted.file_count for each, wanted in self.items() if each[0] == BlobKind.CODED]
        return int(len(counts) < len(self)), max(counts, default=0)

    def estimate_bytes(self) -> int | None:
        """Returns the bytes that this node must store, or None if a size is unknown."""
        total_bytes = 0
        for blob_id, wanted in self.items():
            if wanted.survey is not None:
                total_bytes += (wanted.size_bytes or wanted.survey.size_bytes) * wanted.file_count
            elif wanted.size_bytes:
                total_bytes += wanted.size_bytes // required_count(blob_id) * wanted.file_count
            else:
                return None
        return total_bytes


def _segment_of(blob_id: BlobId) -> bytes:
    """Returns the ID prefix of a packed blob's segment, or the whole ID of any other blob."""
    return blob_id[:PREFIX_SIZE_BYTES] if blob_id[0] == BlobKind.PACKED else blob_id
