"""Tracks the blobs that repair cannot recover, and logs their objects by bucket and key.

Nothing is deleted. A blob stays on the list until its objects are deleted or overwritten, or until
the blob is readable again, for example because a lost device has been mounted.
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final

from rucket.cluster.blobs.census import BLOBS_PER_CENSUS, required_count, take_census
from rucket.state.inspection.blob_users import BlobUserSearch
from rucket.state.rows import referenced_among

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from rucket.cluster.blobs.census import Census
    from rucket.cluster.members import Members
    from rucket.model.names import BlobId
    from rucket.observe.metrics.repair_metrics import RepairMetrics
    from rucket.ports.clock import Clock
    from rucket.ports.index import IndexReader
    from rucket.ports.replicas import ReplicaStore

REVIEW_INTERVAL_S: Final = 30.0
LOST_MAX: Final = 100_000
"""The maximum number of lost blobs to track. Additional lost blobs are only logged by ID, but
`rucket cluster lost-objects` still finds them.
"""

_STEP_COST_BYTES: Final = 64 * 1024

_logger = logging.getLogger(__name__)


class LostBlobs:
    """Tracks the unrecoverable blobs that this node should hold. Blocks, and is not thread-safe.

    Args:
        local: The local blob store.
    """

    def __init__(
        self,
        local: ReplicaStore,
        members: Members,
        observer: RepairMetrics,
        clock: Clock,
    ) -> None:
        self._local = local
        self._members = members
        self._observer = observer
        self._clock = clock
        self._known: dict[BlobId, None] = {}
        self._unreported: dict[BlobId, int] = {}
        self._reviewed_s = float("-inf")

    def __len__(self) -> int:
        """Returns the number of blobs that are known to be lost."""
        return len(self._known)

    def add(self, census: Census) -> None:
        """Records a blob as lost. The next call to `review` logs the objects that use the blob."""
        if census.blob_id in self._known:
            return
        self._observer.lost()
        if len(self._known) >= LOST_MAX:
            _log_loss("an object", census.blob_id, census.count())
            return
        self._known[census.blob_id] = None
        self._unreported[census.blob_id] = census.count()
        self._observer.are_unrecoverable(len(self._known))

    def review(self, index: IndexReader, on_recovered: Callable[[BlobId], None]) -> Iterator[int]:
        """Logs newly lost objects, and calls `on_recovered` for blobs that are readable again."""
        if not self._known or self._clock.monotonic_s() - self._reviewed_s < REVIEW_INTERVAL_S:
            return
        yield from self._log_objects(index)
        self._known = dict.fromkeys(referenced_among(index, self._known))
        blob_ids = list(self._known)
        for start in range(0, len(blob_ids), BLOBS_PER_CENSUS):
            batch = blob_ids[start : start + BLOBS_PER_CENSUS]
            for census in take_census(self._local, self._members, batch):
                if census.spare_count >= 0:
                    del self._known[census.blob_id]
                    on_recovered(census.blob_id)
            yield _STEP_COST_BYTES
        self._observer.are_unrecoverable(len(self._known))
        self._reviewed_s = self._clock.monotonic_s()

    def _log_objects(self, index: IndexReader) -> Iterator[int]:
        if not self._unreported:
            return
        search = BlobUserSearch(index, self._unreported)
        while not search.is_complete:
            search.scan_next()
            yield _STEP_COST_BYTES
        for blob_id, users in search.users.items():
            for user in users:
                # The key is client input, and `repr` keeps it on one line.
                _log_loss(repr(str(user)), blob_id, self._unreported[blob_id])
        self._unreported.clear()


def _log_loss(object_description: str, blob_id: BlobId, present_count: int) -> None:
    _logger.error(
        "%s is LOST: its blob %s requires %d distinct fragments or replicas, but only %d remain. "
        "Remount any missing device, or restore the object from a backup. `rucket cluster "
        "lost-objects` lists all such objects",
        object_description,
        blob_id.hex(),
        required_count(blob_id),
        present_count,
    )
